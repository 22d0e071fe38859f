/* Makes the generated modules quicker to compile, without changing what they do.

Each of these macros is used tens of thousands of times, and the compiler's time follows the number
of calls that it has to inline or to fold away. */

#include <CPy.h>

/* Nearly all hints mark the path of an error, which the call of a cold function marks as well. */
#undef likely
#undef unlikely
#define likely(condition) (condition)
#define unlikely(condition) (condition)

/* Python's headers have inline functions for these. */
#undef Py_TYPE
#undef PyType_HasFeature
#define Py_TYPE(object) (((PyObject *)(object))->ob_type)
#define PyType_HasFeature(type, feature) (((type)->tp_flags & (feature)) != 0)
