"""Implements TLS on top of an asyncio TCP transport, with less memory for each connection than the event loop's own TLS
needs.

    socket <─> TCP transport <─> `TlsTransport` <─> application protocol

The event loop's own TLS gives each connection a read buffer of 256 KiB. It also has two OpenSSL buffers, which grow to
the largest read and the largest write, and never shrink. In this module, the two OpenSSL buffers hold only one TLS
record at a time. All input is decrypted and delivered at once, and all output is encrypted at once. So the TCP
transport does the flow control, and the end of a connection cannot discard a complete record that waits here.

No library replaces this module. uvloop's TLS keeps 600 kB for a connection that was once busy, and aiofastnet depends
on CPython's memory layout.

This module knows nothing about Kafka.
"""

import asyncio
import fcntl
import os
import socket
import ssl
import sys
import termios
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from typing import Any, Final, cast, final

SELF_SIGNED: Final = 18
"""OpenSSL's `verify_code` for an untrusted certificate whose subject is also its issuer."""
SHUTDOWN_TIMEOUT_S: Final = 2.0
"""How long `TlsTransport.close` waits for the peer to read the remaining data and to close its side."""
_UNSENT_BYTES_MAX: Final = 524_288
"""Above this amount of unsent data, the protocol is asked to pause writing. It is twice the largest socket read."""
_UNENCRYPTED_BYTES_MAX: Final = 8 << 20
"""How much output may wait unencrypted while a post-handshake message from the peer is incomplete.

The protocol is not asked to pause writing meanwhile, because it might then stop reading, and the rest of the message
would never arrive.
"""
_WITHHELD_BYTES_MAX: Final = 65_536
"""How many bytes of replies to TLS key updates may wait for our next write. This is a few thousand replies."""
_PLAINTEXT_BYTES_MAX: Final = 16_384
"""The maximum size of the plaintext in one TLS record."""
_HEADER_BYTES: Final = 5
"""The size of a TLS record's header, which has the type, the version, and two bytes with the length of the body."""
_HANDSHAKE_TYPE: Final = 22
_RECORD_BYTES_MAX: Final = _HEADER_BYTES + _PLAINTEXT_BYTES_MAX + 256
"""The maximum size of an encrypted record, including its header (RFC 8446, 5.2).

TLS 1.2 allows longer records, which are read in two steps.
"""
_RELEASED: Final = object()
"""The ``ssl_object`` of a connection that has ended. None would wrongly mean that the connection had no TLS."""

Connect = Callable[[Callable[[], asyncio.Protocol]], Awaitable[object]]
"""A function that opens a TCP transport for a protocol factory, like ``loop.create_connection``."""


async def open_tls(
    connect: Connect,
    protocol: asyncio.Protocol,
    context: ssl.SSLContext,
    *,
    server_hostname: str | None = None,
    timeout_s: float | None = None,
) -> None:
    """Opens a connection and performs the TLS handshake. ``protocol`` is attached to the connection only if the
    handshake succeeds.

    Args:
        server_hostname: the host name that is sent (SNI) and verified; None if we are the server.
        timeout_s: the time limit for the handshake.

    Raises:
        ssl.SSLError: the handshake has failed.
        ConnectionAbortedError: the handshake has timed out.
        OSError: the connection has failed, or was closed.
    """
    loop = asyncio.get_running_loop()
    ended: asyncio.Future[None] = loop.create_future()
    transport = TlsTransport(protocol, context, server_hostname, ended)
    timer = None if timeout_s is None else loop.call_later(timeout_s, transport.time_out)
    try:
        await connect(lambda: transport)
        await ended
    except BaseException:
        transport.abort()
        # If `connect` is cancelled, uvloop closes the socket without calling `connection_lost`. A second call of that
        # method does nothing.
        loop.call_soon(transport.connection_lost, None)
        raise
    finally:
        if timer is not None:
            timer.cancel()
    transport.raise_handshake_error()


def take_unread(transport: asyncio.BaseTransport) -> bytes:
    """Reads and returns the input that has arrived on a connection but has not been passed to its asyncio protocol. The
    protocol will not receive this input.

    After a failed write, a transport closes its socket without reading from it again. This function can still get the
    unread input during ``connection_lost``.
    """
    if isinstance(transport, TlsTransport):
        return transport.take_unread()
    if (connection := transport.get_extra_info("socket")) is not None:
        with suppress(OSError, ValueError):
            size = int.from_bytes(fcntl.ioctl(connection.fileno(), termios.FIONREAD, bytes(4)), sys.byteorder)
            return os.read(connection.fileno(), size) if size else b""
    return b""


def was_reset(transport: asyncio.BaseTransport) -> bool:
    """Returns whether the connection ended with a TCP reset rather than an orderly close.

    uvloop reports a reset that arrives together with data as an orderly close. This function reads the socket's pending
    error, which clears that error. So only the first call can return True.
    """
    if (connection := transport.get_extra_info("socket")) is not None:
        with suppress(OSError, ValueError):
            return bool(connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR))
    return False


@final
class TlsTransport(asyncio.Transport, asyncio.Protocol):
    """The TLS layer between a TCP transport and the application's asyncio protocol. Use `open_tls` to create it.

    It acts as the protocol of the TCP transport, and as the transport of the application's protocol.
    """

    def __init__(
        self,
        protocol: asyncio.Protocol,
        context: ssl.SSLContext,
        server_hostname: str | None,
        handshake_ended: asyncio.Future[None],
    ) -> None:
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname is None, server_hostname)
        self._read, self._write = self._tls.read, self._tls.write
        self._info: dict[str, Any] = {"ssl_object": self._tls}
        self._plain: asyncio.Transport | Any = None
        self._protocol = protocol
        self._handshake_ended = handshake_ended
        self._is_established = self._is_closing = self._is_lost = self._is_paused = False
        self._peer_has_closed = False
        self._peer_speaks_tls: bool | None = None
        self._error: Exception | None = None
        self._early_input: bytes | None = None
        self._partial_bytes, self._partial_header = 0, b""
        self._unencrypted = b""
        self._shutdown: asyncio.TimerHandle | None = None

    # The handshake

    def time_out(self) -> None:
        """Aborts the connection with a timeout error, unless the handshake has already succeeded."""
        if not self._is_established:
            self._error = self._error or ConnectionAbortedError("the TLS handshake has timed out")
            self.abort()

    def raise_handshake_error(self) -> None:
        """Raises the error that made the handshake fail. Does nothing if the handshake has succeeded."""
        if not self._is_established:
            try:
                raise self._error or ConnectionResetError()
            finally:
                # The error's traceback refers to this object. Only the garbage collector could free that reference
                # cycle.
                self._error = None

    def _shake_hands(self, data: bytes) -> None:
        if data and self._peer_speaks_tls is None:
            self._peer_speaks_tls = data[0] == _HANDSHAKE_TYPE
        self._note_partial_record(data[:_RECORD_BYTES_MAX])
        self._incoming.write(data[:_RECORD_BYTES_MAX])
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            self._send_outgoing()
            if len(data) > _RECORD_BYTES_MAX:
                self.data_received(data[_RECORD_BYTES_MAX:])
            return
        except ssl.SSLError as error:
            self._error = error.with_traceback(None)
            # Send the alert, which tells the peer the reason. A peer without TLS gets no alert, because it would read
            # the alert as the length of a huge message.
            if self._peer_speaks_tls:
                self._send_outgoing()
            self.abort()
            return
        if self._tls.server_side:
            self._info |= {"peercert": self._tls.getpeercert(), "sslcontext": self._tls.context}
        early_input = self._decrypt(data[_RECORD_BYTES_MAX:])
        self._is_established = True
        self._end_handshake()
        # Send the last handshake messages in one write with the first request. A broker that rejects our certificate
        # sends an alert with the reason, and resets the connection. A second write would then fail before we have read
        # the alert.
        asyncio.get_running_loop().call_soon(self._send_last_flight)
        self._protocol.connection_made(self)
        if self._is_paused:
            self._early_input = early_input
        elif early_input or self._peer_has_closed or self._error is not None:
            self._deliver(early_input)

    def _send_last_flight(self) -> None:
        # If `open_tls` was cancelled meanwhile, uvloop has closed its transport without reporting that.
        if not self._is_closing:
            self._send_outgoing()

    def _end_handshake(self) -> None:
        if not self._handshake_ended.done():
            self._handshake_ended.set_result(None)

    # asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Starts the TLS handshake on the new TCP connection."""
        self._plain = cast(asyncio.Transport, transport)
        if self._is_closing:
            self._plain.abort()
        else:
            self._plain.set_write_buffer_limits(_UNSENT_BYTES_MAX)
            self._shake_hands(b"")

    def data_received(self, data: bytes) -> None:
        """Decrypts ``data``, and passes the plaintext to the application's protocol in one call. During the handshake,
        the data continues the handshake instead.
        """
        if not self._is_established:
            if not self._is_closing:
                self._shake_hands(data)
        elif len(data) > _RECORD_BYTES_MAX or self._partial_bytes or self._is_closing or self._unencrypted:
            self._deliver(self._decrypt(data))
        else:
            # Most reads contain exactly one record. The loop in `_decrypt` would make a small request 5 % slower.
            self._incoming.write(data)
            try:
                plaintext = self._read(_PLAINTEXT_BYTES_MAX)
            except ssl.SSLError as error:
                self._note_partial_record(data)
                self._note_failed_read(error)
                self._deliver(b"")
                return
            if not plaintext:
                self._peer_has_closed = True
                self._deliver(b"")
            elif self._incoming.pending or self._outgoing.pending:
                self._note_partial_record(data)
                self._deliver(plaintext + self._decrypt(b""))
            else:
                self._protocol.data_received(plaintext)

    def eof_received(self) -> bool:
        """Closes the connection, because TLS cannot be half-closed."""
        if not (self._is_closing or self._peer_has_closed) and was_reset(self._plain):
            self._error = self._error or ConnectionResetError()
        self._close_plain()
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        """Tells the application's protocol that the connection has ended. After an error, the protocol first receives
        any input that is still unread.

        If the peer had already closed TLS, a failure to send our reply to its ``close_notify`` is not reported as an
        error.
        """
        if self._is_lost:
            return
        if exc is not None and not self._is_closing:
            self._is_closing = True
            if rest := self.take_unread():
                self._protocol.data_received(rest)
        protocol, plain = self._protocol, self._plain
        self._release()
        if self._is_established:
            # During this call, the protocol may ask the socket how many bytes were never sent, as it can without TLS.
            # If the peer has closed, the socket is hidden, because that number would include our ``close_notify``.
            self._plain = None if self._peer_has_closed else plain
            protocol.connection_lost(self._error or (None if self._peer_has_closed else exc))
            self._plain = None
        else:
            self._error = self._error or exc
            self._end_handshake()

    def pause_writing(self) -> None:
        """Asks the application's protocol to pause writing."""
        if self._is_established and not self._is_closing:
            self._protocol.pause_writing()

    def resume_writing(self) -> None:
        """Tells the application's protocol that it may resume writing."""
        if self._is_established and not self._is_closing:
            self._protocol.resume_writing()

    # Input

    def _decrypt(self, data: bytes) -> bytes:
        """Decrypts ``data`` and returns the plaintext. Decryption stops at the peer's ``close_notify`` or at a TLS
        error, and the reason is stored for the caller.
        """
        self._note_partial_record(data)
        incoming, length = self._incoming, len(data)
        source = data if length <= _RECORD_BYTES_MAX else memoryview(data)
        position, pieces = 0, []
        while position < length or incoming.pending:
            if position < length and (room := _RECORD_BYTES_MAX - incoming.pending):
                position += incoming.write(source[position : position + room])
            try:
                piece = self._read(_PLAINTEXT_BYTES_MAX)
            except ssl.SSLWantReadError:
                continue
            except ssl.SSLError as error:
                self._note_failed_read(error)
                break
            if not piece:
                self._peer_has_closed = True
                break
            pieces.append(piece)
        return b"".join(pieces)

    def _note_partial_record(self, data: bytes) -> None:
        """Tracks how many bytes of an incomplete TLS record have arrived, by reading the record headers in ``data``.

        The `ssl` module does not tell whether OpenSSL holds the beginning of a record.
        """
        start, header, length = -self._partial_bytes, self._partial_header, len(data)
        header += data[: _HEADER_BYTES - len(header)]
        while len(header) == _HEADER_BYTES and (end := start + _HEADER_BYTES + (header[3] << 8 | header[4])) <= length:
            start, header = end, data[end : end + _HEADER_BYTES]
        self._partial_bytes, self._partial_header = length - start, header

    def _note_failed_read(self, error: ssl.SSLError) -> None:
        if isinstance(error, ssl.SSLZeroReturnError):
            self._peer_has_closed = True
        elif not isinstance(error, ssl.SSLWantReadError):
            self._error = error.with_traceback(None)

    def _deliver(self, plaintext: bytes) -> None:
        if self._unencrypted:
            unencrypted, self._unencrypted = self._unencrypted, b""
            self._plain.writelines(self._encrypt(unencrypted))
        if self._outgoing.pending and self._error is None and not self._may_delay_reply():
            self._send_outgoing()
        if plaintext and not self._is_closing:
            self._protocol.data_received(plaintext)
        if self._error is not None:
            self.abort()
        elif self._peer_has_closed:
            if not self._is_closing:
                self._protocol.eof_received()
            self.close()
            self._close_plain()

    def _may_delay_reply(self) -> bool:
        """Returns whether it is safe to delay the reply to the peer's TLS 1.3 key update. A delayed reply is sent
        together with the next application data.

        The reply only has to precede our next data (RFC 8446, 4.6.3). Sending it at once is risky, because a peer that
        expects no response may have closed its socket by now. The peer's kernel would answer with a reset, and would
        discard the data that it has not sent yet.
        """
        return self._outgoing.pending <= _WITHHELD_BYTES_MAX and self._tls.version() == "TLSv1.3"

    def take_unread(self) -> bytes:
        """Returns the decrypted input that has arrived but has not been passed to the application's protocol. The
        protocol will not receive this input.
        """
        early_input, self._early_input = self._early_input or b"", None
        if self._is_lost or not self._is_established or self._has_input_ended():
            return early_input
        plaintext = self._decrypt(take_unread(self._plain))
        if self._has_input_ended():
            # The socket may never become readable again, so make `resume_reading` report the end of the input.
            self._early_input = b""
        return early_input + plaintext

    def _has_input_ended(self) -> bool:
        return self._peer_has_closed or self._error is not None

    def is_reading(self) -> bool:
        """Returns False while reading is paused, and True otherwise."""
        return not self._is_paused

    def pause_reading(self) -> None:
        """Stops reading from the socket until `resume_reading` is called."""
        self._is_paused = True
        if not self._is_closing:
            self._plain.pause_reading()

    def resume_reading(self) -> None:
        """Resumes reading. Application data that arrived together with the handshake is delivered first."""
        self._is_paused = False
        if self._early_input is not None:
            asyncio.get_running_loop().call_soon(self._deliver_early_input)
        elif not self._is_closing:
            self._plain.resume_reading()

    def _deliver_early_input(self) -> None:
        if self._early_input is not None and not (self._is_paused or self._is_lost):
            early_input, self._early_input = self._early_input, None
            self.resume_reading()
            self._deliver(early_input)

    def get_read_buffer_size(self) -> int:
        """Returns how many received bytes this object has not yet passed to the application's protocol.

        These are the bytes of an incomplete record, and the data that arrived with the handshake while reading was
        paused.
        """
        return self._partial_bytes + len(self._early_input or b"")

    # Output

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Encrypts and sends ``data``. Does nothing if the connection is closing."""
        if self._is_closing or not data:
            return
        if len(data) > _PLAINTEXT_BYTES_MAX or self._unencrypted:
            self._plain.writelines(self._encrypt(data))
            return
        try:
            self._write(data)
        except ssl.SSLError:
            self._plain.writelines(self._encrypt(data))
        else:
            self._plain.write(self._outgoing.read())

    def writelines(self, list_of_data: Iterable[bytes | bytearray | memoryview]) -> None:
        """Encrypts all the buffers, and sends them with one system call."""
        if not self._is_closing:
            self._plain.writelines([record for data in list_of_data for record in self._encrypt(data)])

    def _encrypt(self, data: bytes | bytearray | memoryview) -> list[bytes]:
        if len(self._unencrypted) > _UNENCRYPTED_BYTES_MAX:
            self._error = self._error or ConnectionAbortedError("the peer has stopped within a TLS handshake message")
            self.abort()
            return []
        if self._unencrypted:
            self._unencrypted += data
            return []
        source, position, records = memoryview(data), 0, []
        try:
            while position < len(source):
                position += self._write(source[position : position + _PLAINTEXT_BYTES_MAX])
                records.append(self._outgoing.read())
        except ssl.SSLWantReadError:
            # OpenSSL cannot write until it has the rest of a post-handshake message, such as a session ticket.
            self._unencrypted = bytes(source[position:])
            records.append(self._outgoing.read())
        except ssl.SSLError as error:
            self._error = self._error or error.with_traceback(None)
            self.abort()
        return records

    def _send_outgoing(self) -> None:
        if not self._plain.is_closing():
            self._plain.write(self._outgoing.read())

    def get_write_buffer_size(self) -> int:
        """Returns how many written bytes have not yet been passed to the kernel."""
        return len(self._unencrypted) + (0 if self._plain is None else self._plain.get_write_buffer_size())

    def can_write_eof(self) -> bool:
        """Returns False, because a TLS connection cannot be half-closed."""
        return False

    # The connection

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Returns the information called ``name``, as asyncio transports do. This object provides ``ssl_object``, and
        on the server side also ``sslcontext`` and ``peercert``.

        Other names are looked up in the TCP transport while the connection is open.
        """
        if name in self._info:
            return self._info[name]
        return default if self._plain is None else self._plain.get_extra_info(name, default)

    def get_protocol(self) -> asyncio.BaseProtocol:
        """Returns the application's protocol, which receives the decrypted data."""
        return self._protocol

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        """Replaces the application's protocol, which receives the decrypted data."""
        self._protocol = cast(asyncio.Protocol, protocol)

    def is_closing(self) -> bool:
        """Whether the connection is closed or closing."""
        return self._is_closing

    def close(self) -> None:
        """Sends the remaining output and TLS's ``close_notify``, and then discards all input until the peer closes too.

        Closing a socket that has unread input would reset the connection, and the peer might lose our last bytes. The
        connection is aborted if the peer has not closed after `SHUTDOWN_TIMEOUT_S`.
        """
        if self._is_closing:
            return
        self._begin_shutdown()
        with suppress(ssl.SSLError):
            self._tls.unwrap()
        self._send_outgoing()
        self._early_input = None
        if self._peer_has_closed or self._error is not None:
            self._plain.close()
        else:
            self._plain.resume_reading()

    def _close_plain(self) -> None:
        if not self._is_closing:
            self._begin_shutdown()
        self._plain.close()

    def _begin_shutdown(self) -> None:
        self._is_closing = True
        self._shutdown = asyncio.get_running_loop().call_later(SHUTDOWN_TIMEOUT_S, self.abort)

    def abort(self) -> None:
        """Closes the connection at once."""
        self._is_closing = True
        if self._plain is not None:
            self._plain.abort()

    def _release(self) -> None:
        """Frees OpenSSL's memory as soon as the connection has ended.

        A timer or a traceback may keep this object alive for minutes.
        """
        self._is_closing = self._is_lost = True
        if self._shutdown is not None:
            self._shutdown.cancel()
        del self._tls, self._read, self._write, self._incoming, self._outgoing
        self._plain, self._protocol, self._info["ssl_object"] = None, asyncio.Protocol(), _RELEASED
