# Cython's declarations for topic_matching.py.
cimport cython

from tidegate.codec.topic_cursor cimport TopicCursor


# Without the trashcan, freeing a long chain of topics would overflow the stack.
@cython.trashcan(True)
@cython.final
cdef class KnownTopic:
    cdef readonly bytes topic_id
    cdef readonly long long partition_count, last_search
    cdef bytes _encoded_name
    cdef KnownTopic _following

    cpdef bint includes(self, TopicCursor listed) except -1


@cython.locals(known=KnownTopic, previous=KnownTopic, name=str)
cpdef bint advance_to_unknown(TopicCursor listed, dict topics, long long search, long long until) except -1
