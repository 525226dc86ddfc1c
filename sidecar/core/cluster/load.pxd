cdef double _NEVER_MS


cdef class Load:
    cdef public Py_ssize_t in_flight, reads
    cdef readonly double first_answer_ms, last_answer_ms, answer_due_ms

    cdef answered(self, double now_ms)
