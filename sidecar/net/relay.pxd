# Cython's declarations for relay.py. Sizes from the wire have 32 bits, and every sum is checked for overflow.
cimport cython

from tidegate.codec.skipper cimport Program, Skipper

cdef object _request_start, _response_start, _size, _pack_size


@cython.final
cdef class Known:
    cdef readonly object request
    cdef readonly bint response_may_pass
    cdef object api_key
    cdef bytes decisive, empty_tail
    cdef bint is_silent, is_plain, can_carry_state
    cdef Program program


@cython.final
cdef class Side:
    cdef public object transport
    cdef readonly bint ended
    cdef readonly Py_ssize_t kept_bytes, unsent_bytes
    cdef Py_ssize_t wanted_bytes
    cdef bint corked, _is_client
    cdef object _counters
    cdef list _kept, _unsent

    cpdef keep(self, bytes data, Py_ssize_t wanted_bytes)
    cdef bytes take(self, bytes data)
    cpdef write(self, bytes data)
    @cython.locals(length=Py_ssize_t, parts=list)
    cpdef flush(self, bytes data)


@cython.final
cdef class Relay:
    cdef readonly Side client, broker
    cdef readonly Py_ssize_t frame_bytes_max, request_left
    cdef readonly list behind
    cdef readonly bytes tail
    cdef readonly bint has_responded
    cdef public bint suspended, watched, looks_for_state, takes_tokens
    cdef object _counters, _clock_ms, _connection, _dispatcher
    cdef list _exchanges, _relayed
    cdef dict _known
    cdef Skipper _skipper
    cdef Known _streamed
    cdef Py_ssize_t _in_flight_max, _response_left, _collected_bytes

    @cython.locals(room=Py_ssize_t)
    cpdef from_client(self, bytes data)
    cpdef remember(self, api, Known known)
    cpdef forward(self, Known known, correlation_id, Py_ssize_t size, arrived_ms)
    @cython.locals(
        broker=Side, known=Known, correlation_id=object, length=Py_ssize_t, unwritten=Py_ssize_t, position=Py_ssize_t,
        size=Py_ssize_t, step=Py_ssize_t, room=Py_ssize_t,
    )
    cdef Py_ssize_t _requests(self, bytes data) except? -1
    cdef Py_ssize_t _room(self) except? -1
    @cython.locals(known=Known, compared=Py_ssize_t, fits=bint)
    cdef Known _find(self, api, bytes data, Py_ssize_t position, Py_ssize_t size)

    @cython.locals(in_flight=Py_ssize_t)
    cpdef from_broker(self, bytes data)
    @cython.locals(client=Side, corked=bint)
    cpdef respond(self, bytes payload)
    cpdef stream(self, Known known, bytes begun)
    @cython.locals(
        client=Side, broker=Side, known=Known, length=Py_ssize_t, unwritten=Py_ssize_t, position=Py_ssize_t,
        size=Py_ssize_t, start=Py_ssize_t, end=Py_ssize_t,
    )
    cdef _responses(self, bytes data)
    cdef _check_size(self, Py_ssize_t size)
    @cython.locals(known=Known)
    cdef Known _passing(self, correlation_id)
    @cython.locals(tail_start=Py_ssize_t)
    cdef bint _is_unchanged(self, Known known, bytes data, Py_ssize_t start, Py_ssize_t end) except -1
    @cython.locals(known=Known, sent_ms=double, seconds=object)
    cdef _complete(self, double arrived_ms)
    @cython.locals(known=Known, passed=Py_ssize_t, end=Py_ssize_t, tail_start=Py_ssize_t, tail=bytes)
    cdef Py_ssize_t _stream(self, bytes data, Py_ssize_t start) except -1
