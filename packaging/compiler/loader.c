/* Initializes one module of the library. mypyc would add a library for each module to do that. */

#include <Python.h>

static PyObject *initialize(PyObject *self, PyObject *capsule)
{
    void *function = PyCapsule_GetPointer(capsule, PyCapsule_GetName(capsule));
    return function == NULL ? NULL : ((PyObject *(*)(void))function)();
}

static PyMethodDef methods[] = {{"initialize", initialize, METH_O, NULL}, {NULL, NULL, 0, NULL}};
static PyModuleDef loader = {PyModuleDef_HEAD_INIT, "_quorate_hot_loader", NULL, -1, methods};

PyMODINIT_FUNC PyInit__quorate_hot_loader(void)
{
    return PyModule_Create(&loader);
}
