/* The functions of `lookups.h`, which `definitions.h` includes where this Python can use them. */

#ifdef SEEN

/* A place that meets ever new classes stops learning. */
#define SEARCHES_MAX 100

enum { SEEN_NOTHING, SEEN_SLOT, SEEN_GETTER, SEEN_METHOD, SEEN_IN_CLASS };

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
    if (descriptor == nullptr) {
        if (PyType_Check(object) && Py_TYPE(value)->tp_descr_get == nullptr) {
            if (_PyType_Lookup((PyTypeObject *)object, name) == value)
                remember(seen, SEEN_IN_CLASS, ((PyTypeObject *)object)->tp_version_tag, value);
        }
    } else if (type->tp_getattro == PyObject_GenericGetAttr) {
        if (Py_IS_TYPE(descriptor, &PyGetSetDescr_Type)) {
            PyGetSetDef *getter = ((PyGetSetDescrObject *)descriptor)->d_getset;
            remember(seen, SEEN_GETTER, type->tp_version_tag, getter);
        } else if (Py_IS_TYPE(descriptor, &PyMemberDescr_Type)) {
            PyMemberDef *slot = ((PyMemberDescrObject *)descriptor)->d_member;
            if (slot->type == Py_T_OBJECT_EX)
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
            && (value = *(PyObject **)((char *)object + (Py_ssize_t)seen->found)) != nullptr)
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
    }
    value = PyObject_GetAttr(object, name);
    if (value != nullptr && seen->searches < SEARCHES_MAX) {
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
        if (method != nullptr && Py_IS_TYPE(method, &PyMethodDescr_Type)
            && type->tp_getattro == PyObject_GenericGetAttr && type->tp_dictoffset == 0
            && !PyType_HasFeature(type, Py_TPFLAGS_MANAGED_DICT))
            remember(seen, SEEN_METHOD, type->tp_version_tag, method);
    }
    return PyObject_VectorcallMethod(name, args, count, keys);
}
#endif
