cimport cython

cdef int _ERROR_CODE, _ARRAY, _REPEAT, _VARINT, _COMPACT, _INT16, _INT32, _DEPTH_MAX

ctypedef long long int64
ctypedef const unsigned char *pointer


@cython.final
cdef class Program:
    cdef readonly int action, encoding, unit
    cdef public int fixed_bytes, usual_bytes
    cdef public bytes usual
    cdef public Program element, next
    cdef public object bulk


@cython.locals(usual=pointer, view=pointer, length=int64, pairs=int64, count=int64, index=int64)
cdef int64 _count_usual(Program step, bytes data, int64 at, int64 end, int64 count_max) except -1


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
