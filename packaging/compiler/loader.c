/* Initializes one module of the library. mypyc would add a library for each module to do that. */

#include <Python.h>

static PyObject *initialize(PyObject *self, PyObject *capsule)
{
    void *function = PyCapsule_GetPointer(capsule, PyCapsule_GetName(capsule));
    return function == nullptr ? nullptr : ((PyObject *(*)(void))function)();
}

static PyMethodDef methods[] = {{"initialize", initialize, METH_O, nullptr}, {}};
static PyModuleDef loader = {PyModuleDef_HEAD_INIT, "_quorate_hot_loader", nullptr, -1, methods};

PyMODINIT_FUNC PyInit__quorate_hot_loader(void)
{
    return PyModule_Create(&loader);
}
