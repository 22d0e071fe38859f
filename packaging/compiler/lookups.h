/* Lets each look-up of a name remember its result, as the interpreter's instructions do.

mypyc searches dictionaries whenever it uses an object whose class it has not compiled.
`translate.py` gives each such place a `Seen`. That holds only while the version of the class is
the same, so the result is always that of the search. */

#include <Python.h>

typedef struct {
    uint64_t version;
    void *found; /* borrowed from what has the version */
    int kind, searches;
} Seen;

#define SEEN(function, ...) ({ static Seen seen; function(&seen, __VA_ARGS__); })

PyObject *seen_attribute(Seen *seen, PyObject *object, PyObject *name);
PyObject *seen_method(Seen *seen, PyObject *name, PyObject *const *args, size_t count, PyObject *keys);
