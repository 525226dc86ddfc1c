# Cython's declarations for topic_cursor.py.
cimport cython

cdef int _UNUSUAL, _LEADER_AT

ctypedef long long int64


@cython.final
cdef class TopicLayout:
    cdef readonly bint is_flexible
    cdef readonly int id_bytes, flag_bytes, partition_bytes, replica_lists, tail_bytes
    cdef readonly object decode


cdef int _int32(bytes data, int64 at) except? -1


@cython.final
cdef class TopicCursor:
    cdef readonly int64 offset, end, left, partition_count
    cdef readonly int error_code
    cdef TopicLayout _layout
    cdef bytes _payload
    cdef int64 _name_at, _id_at, _partitions_at
    cdef tuple _decoded

    @cython.locals(end=int64)
    cpdef bint advance(self) except -1

    cpdef str name(self)
    cpdef bytes topic_id(self)
    cpdef bint has_name(self, bytes encoded_name) except -1
    cpdef bint may_have_id(self, bytes topic_id) except -1
    cpdef bint is_led_by(self, set node_ids) except -1

    @cython.locals(layout=TopicLayout, data=bytes, at=int64, length=int64)
    cdef Py_ssize_t _read_usual(self) except -2

    @cython.locals(low=int64, high=int64)
    cdef Py_ssize_t _compact_length(self, int64 at) except -2

    @cython.locals(
        data=bytes, is_flexible=bint, at=int64, partition_bytes=int64, replica_lists=int64, count=int64,
        _partition=int64, _list=int64,
    )
    cdef Py_ssize_t _skip_partitions(self, set leader_ids) except -2
