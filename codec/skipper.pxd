cimport cython

cdef int _ERROR_CODE, _ARRAY, _REPEAT, _VARINT, _COMPACT, _INT16, _INT32, _DEPTH_MAX
cdef bint _COMPILED

ctypedef long long int64


@cython.final
cdef class Program:
    cdef readonly int action, encoding, unit, empty_below
    cdef public int fixed_bytes
    cdef public Program element, next
    cdef public object bulk


@cython.final
cdef class Skipper:
    cdef readonly set error_codes
    cdef readonly bytes held
    cdef readonly int64 unread
    cdef str _field
    cdef Program _step
    cdef int64 _left
    cdef int _depth
    cdef int64[8] _outer

    cpdef start(self, Program program)

    @cython.locals(
        step=Program, depth=int, action=int, encoding=int,
        origin=int64, at=int64, left=int64, number=int64, last=int64, shift=int64, byte=int64,
    )
    cpdef Py_ssize_t feed(self, bytes data, int64 start, int64 end) except -2
