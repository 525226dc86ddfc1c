cdef double _NEVER_MS


cdef class Answers:
    cdef readonly double first_ms, last_ms, due_ms

    cdef record(self, double now_ms)


cdef class Load:
    cdef public Py_ssize_t in_flight, reads
    cdef readonly Answers answers
