/* The functions of `lookups.h`, which `definitions.h` includes where this Python can use them. */

#ifdef SEEN
#include <structmember.h>

#pragma GCC diagnostic ignored "-Wdeprecated-declarations"
#if PY_VERSION_HEX < 0x030E0000
#define VERSION_OF_DICT(dict) (((PyDictObject *)(dict))->ma_version_tag)
#else
#define VERSION_OF_DICT(dict) 0
#endif

/* A place that meets ever new classes stops learning. */
#define SEARCHES_MAX 100

enum { SEEN_NOTHING, SEEN_SLOT, SEEN_GETTER, SEEN_METHOD, SEEN_IN_CLASS, SEEN_IN_DICT };

static inline void remember(Seen *seen, int kind, uint64_t version, void *found)
{
    if (version != 0) { /* which means that there is none */
        seen->kind = kind;
        seen->version = version;
        seen->found = found;
    }
}

/* Call it after `value` was found as an attribute, which shows that its descriptor fits `object`. */
static inline void learn_attribute(Seen *seen, PyObject *object, PyObject *name, PyObject *value)
{
    PyTypeObject *type = Py_TYPE(object);
    PyObject *descriptor = _PyType_Lookup(type, name);
    if (descriptor == NULL) {
        if (PyModule_CheckExact(object)) {
            PyObject *dict = PyModule_GetDict(object);
            if (PyDict_GetItem(dict, name) == value)
                remember(seen, SEEN_IN_DICT, VERSION_OF_DICT(dict), value);
        } else if (PyType_Check(object) && Py_TYPE(value)->tp_descr_get == NULL) {
            if (_PyType_Lookup((PyTypeObject *)object, name) == value)
                remember(seen, SEEN_IN_CLASS, ((PyTypeObject *)object)->tp_version_tag, value);
        }
    } else if (type->tp_getattro == PyObject_GenericGetAttr) {
        if (Py_IS_TYPE(descriptor, &PyGetSetDescr_Type)) {
            PyGetSetDef *getter = ((PyGetSetDescrObject *)descriptor)->d_getset;
            remember(seen, SEEN_GETTER, type->tp_version_tag, getter);
        } else if (Py_IS_TYPE(descriptor, &PyMemberDescr_Type)) {
            PyMemberDef *slot = ((PyMemberDescrObject *)descriptor)->d_member;
            if (slot->type == T_OBJECT_EX)
                remember(seen, SEEN_SLOT, type->tp_version_tag, (void *)slot->offset);
        }
    }
}

PyObject *seen_attribute(Seen *seen, PyObject *object, PyObject *name)
{
    PyObject *value;
    switch (seen->kind) {
    case SEEN_SLOT:
        if (Py_TYPE(object)->tp_version_tag == seen->version
            && (value = *(PyObject **)((char *)object + (Py_ssize_t)seen->found)) != NULL)
            return Py_NewRef(value);
        break;
    case SEEN_GETTER:
        if (Py_TYPE(object)->tp_version_tag == seen->version)
            return ((PyGetSetDef *)seen->found)->get(object, ((PyGetSetDef *)seen->found)->closure);
        break;
    case SEEN_IN_CLASS:
        if (PyType_Check(object) && ((PyTypeObject *)object)->tp_version_tag == seen->version)
            return Py_NewRef((PyObject *)seen->found);
        break;
    case SEEN_IN_DICT:
        if (PyModule_CheckExact(object)
            && VERSION_OF_DICT(PyModule_GetDict(object)) == seen->version)
            return Py_NewRef((PyObject *)seen->found);
        break;
    }
    value = PyObject_GetAttr(object, name);
    if (value != NULL && seen->searches < SEARCHES_MAX) {
        seen->searches++;
        learn_attribute(seen, object, name, value);
    }
    return value;
}

/* Only methods in C are remembered, of objects without a dictionary that could hide them. */
PyObject *seen_method(Seen *seen, PyObject *name, PyObject *const *args, size_t count, PyObject *keys)
{
    PyTypeObject *type = Py_TYPE(args[0]);
    if (seen->kind == SEEN_METHOD && type->tp_version_tag == seen->version) {
        PyObject *method = Py_NewRef((PyObject *)seen->found);
        PyObject *result = ((PyMethodDescrObject *)method)->vectorcall(
            method, args, count & ~PY_VECTORCALL_ARGUMENTS_OFFSET, keys);
        Py_DECREF(method);
        return result;
    }
    if (seen->searches < SEARCHES_MAX) {
        seen->searches++;
        PyObject *method = _PyType_Lookup(type, name);
        if (method != NULL && Py_IS_TYPE(method, &PyMethodDescr_Type)
            && type->tp_getattro == PyObject_GenericGetAttr && type->tp_dictoffset == 0
            && !PyType_HasFeature(type, Py_TPFLAGS_MANAGED_DICT))
            remember(seen, SEEN_METHOD, type->tp_version_tag, method);
    }
    return PyObject_VectorcallMethod(name, args, count, keys);
}

PyObject *seen_global(Seen *seen, PyObject *globals, PyObject *name)
{
    if (seen->kind == SEEN_IN_DICT && VERSION_OF_DICT(globals) == seen->version)
        return Py_NewRef((PyObject *)seen->found);
    PyObject *value = PyDict_GetItemWithError(globals, name);
    if (value != NULL)
        remember(seen, SEEN_IN_DICT, VERSION_OF_DICT(globals), value);
    else if (!PyErr_Occurred())
        PyErr_SetObject(PyExc_KeyError, name);
    return Py_XNewRef(value);
}
#endif
