"""The TLS transport, against a peer in memory whose bytes are cut and joined at will."""

import asyncio
import contextlib
import gc
import random
import socket
import ssl
import weakref
from unittest.mock import Mock

import pytest
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA384
from cryptography.hazmat.primitives.kdf.hkdf import HKDFExpand

from tests.support.certificates import Authority
from tests.support.simulated_time import elapsed_s, in_simulated_time, sleep_until
from tests.support.waiting import until
from tests.unit.sidecar.security.secured import trusting
from tidegate.config.sidecar import Ssl
from tidegate.config.tls import server_context
from tidegate.sidecar.net import tls

RECORD_BYTES = 17_000
DATA = random.Random(1).randbytes(300_000)


class Wire(asyncio.Transport):
    """The plain transport; what is written to it reaches the peer."""

    def __init__(self, to_peer):
        self.write, self.protocol, self.reads, self.closed = to_peer.write, None, True, False

    def writelines(self, pieces):
        self.write(b"".join(pieces))

    def set_write_buffer_limits(self, high):
        pass

    def pause_reading(self):
        self.reads = False

    def resume_reading(self):
        self.reads = True

    def is_closing(self):
        return self.closed

    def close(self):
        if not self.closed:
            self.closed = True
            asyncio.get_running_loop().call_soon(self.protocol.connection_lost, None)
            self.protocol = None

    abort = close


class Recorder(asyncio.Protocol):
    def __init__(self):
        self.transport, self.received, self.ends, self.pauses = None, b"", [], False

    def connection_made(self, transport):
        self.transport = transport
        if self.pauses:
            transport.pause_reading()

    def data_received(self, data):
        self.received += data

    def eof_received(self):
        self.ends.append("eof")

    def connection_lost(self, exc):
        self.ends.append(exc)


class Pair:
    """Our transport, and the peer's TLS."""

    def __init__(self, contexts, *, serves=True):
        self.context, theirs = contexts if serves else reversed(contexts)
        self.name = None if serves else "127.0.0.1"
        to_peer, self.from_peer = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.peer = theirs.wrap_bio(to_peer, self.from_peer, not serves, "127.0.0.1" if serves else None)
        self.wire, self.ours = Wire(to_peer), Recorder()

    async def begin(self):
        async def connect(factory):
            self.wire.protocol = factory()
            self.wire.protocol.connection_made(self.wire)

        opening = asyncio.create_task(tls.open_tls(connect, self.ours, self.context, server_hostname=self.name))
        await until(lambda: self.wire.protocol)
        return opening

    async def open(self, first=b"", *, closes=False):
        """The peer sends ``first``, and its close if it ``closes``, along with the end of its handshake."""
        opening = await self.begin()
        while True:
            try:
                self.peer.do_handshake()
                break
            except ssl.SSLWantReadError:
                self.arrives()
                await asyncio.sleep(0)
        if first:
            self.peer.write(first)
            if closes:
                self.peer_closes()
            self.arrives()
        elif self.ours.transport is None:
            self.arrives()
        await opening
        await asyncio.sleep(0)
        return self

    def arrives(self, step=-1):
        while data := self.from_peer.read(step):
            self.wire.protocol.data_received(data)

    def peer_reads(self):
        pieces = []
        with contextlib.suppress(ssl.SSLWantReadError):
            while piece := self.peer.read(RECORD_BYTES):
                pieces.append(piece)
        return b"".join(pieces)

    def peer_closes(self):
        with contextlib.suppress(ssl.SSLWantReadError):
            self.peer.unwrap()


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    authority = Authority(tmp_path_factory.mktemp("tls"))
    return authority, authority.sign("own")


@pytest.fixture(params=[ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3], ids=["1.2", "1.3"])
def contexts(request, files):
    server = server_context(Ssl(cert_file=files[1].both_file), "none")
    server.maximum_version = request.param
    return server, trusting(files[0])


@pytest.mark.parametrize("serves", [True, False])
@pytest.mark.parametrize("step", [7, 16_384, 16_406, 100_000, -1])
async def test_bytes_pass_however_they_are_cut(contexts, serves, step):
    pair = await Pair(contexts, serves=serves).open()
    pieces = [DATA[:1], DATA[1:100], DATA[100:16_484], DATA[16_484 : 40_000 if step == 7 else None]]
    for piece in pieces:
        pair.peer.write(piece)
        pair.ours.transport.write(piece)
    pair.ours.transport.writelines(pieces)
    pair.arrives(step)
    assert pair.ours.received == b"".join(pieces)
    assert pair.peer_reads() == 2 * b"".join(pieces)


async def test_the_buffers_of_openssl_never_hold_more_than_a_record(contexts):
    """They never shrink."""
    pair = await Pair(contexts).open()
    transport, held = pair.ours.transport, []

    def watched(call):
        def watching(argument):
            held.append(transport._incoming.pending)
            result = call(argument)
            held.append(transport._outgoing.pending)
            return result

        return watching

    transport._read, transport._write = watched(transport._read), watched(transport._write)
    pair.peer.write(DATA)
    pair.arrives()
    transport.write(DATA)
    transport.writelines([DATA, DATA])
    assert 16_384 < max(held) < RECORD_BYTES


async def test_input_ahead_of_a_close_is_delivered_and_the_close_is_answered(contexts):
    pair = await Pair(contexts).open()
    pair.peer.write(DATA)
    pair.peer_closes()
    pair.arrives()
    await until(lambda: None in pair.ours.ends)
    assert (pair.ours.received, pair.ours.ends) == (DATA, ["eof", None])
    pair.peer.unwrap()


async def test_input_ahead_of_a_damaged_record_is_delivered(contexts):
    pair = await Pair(contexts).open()
    pair.peer.write(DATA)
    pair.from_peer.write(b"\x17\x03\x03\x00\x40" + bytes(64))
    pair.arrives()
    await until(lambda: pair.ours.ends)
    assert pair.ours.received == DATA
    assert isinstance(pair.ours.ends[0], ssl.SSLError)


async def test_input_that_comes_with_the_handshake_waits_while_reading_is_paused(files):
    pair = Pair((server_context(Ssl(cert_file=files[1].both_file), "none"), trusting(files[0])))
    pair.ours.pauses = True
    await pair.open(DATA)
    assert (pair.ours.received, pair.wire.reads, pair.ours.transport.get_read_buffer_size()) == (b"", False, len(DATA))
    pair.ours.transport.resume_reading()
    assert not pair.wire.reads, "later input must not overtake it"
    await until(lambda: pair.wire.reads)
    assert pair.ours.received == DATA


@pytest.mark.parametrize("serves", [True, False])
@pytest.mark.parametrize("step", [1, 3, 100, 20_000])
async def test_a_record_that_has_arrived_in_part_counts_as_unread(contexts, serves, step):
    pair = await Pair(contexts, serves=serves).open()
    pair.arrives()
    wire, ends = b"", [0]
    for size in [10, 300, 1] if step < 100 else [10, 16_384, 300, 16_384, 16_384, 1]:
        pair.peer.write(DATA[:size])
        wire += pair.from_peer.read()
        ends.append(len(wire))
    for start in range(0, len(wire), step):
        pair.wire.protocol.data_received(wire[start : start + step])
        arrived = min(start + step, len(wire))
        assert pair.ours.transport.get_read_buffer_size() == arrived - max(end for end in ends if end <= arrived)


async def test_session_tickets_do_not_count_as_unread(contexts):
    pair = await Pair(contexts, serves=False).open()
    pair.peer_reads()
    pair.arrives()
    assert pair.ours.transport.get_read_buffer_size() == 0


async def test_a_peer_is_told_why_its_handshake_has_failed(contexts):
    contexts[0].verify_mode = ssl.CERT_REQUIRED
    pair = Pair(contexts)
    opening = await pair.begin()
    for _ in range(2):
        with contextlib.suppress(ssl.SSLWantReadError):
            pair.peer.do_handshake()
        pair.arrives()
    with pytest.raises(ssl.SSLError, match="PEER_DID_NOT_RETURN_A_CERTIFICATE"):
        await opening
    with pytest.raises(ssl.SSLError, match=r"ALERT_(CERTIFICATE_REQUIRED|HANDSHAKE_FAILURE)"):
        pair.peer.read(RECORD_BYTES)


async def test_a_peer_without_tls_gets_no_alert(contexts):
    pair, written = Pair(contexts), []
    pair.wire.write = written.append
    opening = await pair.begin()
    pair.wire.protocol.data_received((30).to_bytes(4) + bytes(30))
    with pytest.raises(ssl.SSLError):
        await opening
    assert not any(written)


async def test_a_close_discards_input_until_the_peer_closes_too(contexts):
    pair = await Pair(contexts).open()
    pair.ours.transport.pause_reading()
    pair.ours.transport.write(b"last")
    pair.ours.transport.close()
    pair.ours.transport.write(b"too late")
    pair.peer.write(DATA)
    pair.arrives()
    assert (pair.peer_reads(), pair.wire.reads, pair.wire.closed) == (b"last", True, False)
    pair.peer_closes()
    pair.arrives()
    assert pair.wire.closed
    await until(lambda: pair.ours.ends)
    assert (pair.ours.received, pair.ours.ends) == (b"", [None])


async def test_a_close_does_not_wait_for_ever(contexts, monkeypatch):
    monkeypatch.setattr(tls, "SHUTDOWN_TIMEOUT_S", 0.001)
    pair = await Pair(contexts).open()
    pair.ours.transport.close()
    await until(lambda: pair.ours.ends)


async def test_output_keeps_its_order_while_openssl_has_to_read_first(contexts):
    pair = await Pair(contexts).open()
    transport, write = pair.ours.transport, pair.ours.transport._write

    def refuses(data):
        raise ssl.SSLWantReadError

    transport._write = refuses
    transport.write(b"first")
    transport._write = write
    transport.write(b" second")
    assert pair.peer_reads() == b""
    pair.peer.write(b"anything")
    pair.arrives()
    assert pair.peer_reads() == b"first second"


async def test_output_does_not_pile_up_for_a_peer_that_stops_within_a_handshake_message(contexts):
    pair = await Pair(contexts).open()
    transport = pair.ours.transport

    def refuses(data):
        raise ssl.SSLWantReadError

    transport._write = refuses
    transport.write(bytes(9 << 20))
    assert not transport.is_closing()
    transport.write(b"more")
    await until(lambda: pair.ours.ends)
    assert "stopped within a TLS handshake message" in str(pair.ours.ends[0])


async def test_a_failed_handshake_is_freed_without_the_garbage_collector(contexts):
    pair = Pair(contexts)
    gc.disable()
    try:
        opening = await pair.begin()
        transport = weakref.ref(pair.wire.protocol)
        pair.wire.protocol.data_received(b"GET / HTTP/1.1\r\n\r\n")
        await asyncio.wait([opening])
        assert opening.exception().reason == "HTTP_REQUEST"
        assert (pair.ours.transport, pair.ours.ends) == (None, [])
        del opening
        await until(lambda: transport() is None)
    finally:
        gc.enable()


async def test_a_protocol_hears_of_the_end_if_the_opening_is_cancelled_after_the_handshake(contexts):
    pair, late_writes = Pair(contexts), []

    async def connect(factory):
        pair.wire.protocol = factory()
        pair.wire.protocol.connection_made(pair.wire)
        while pair.ours.transport is None:
            with contextlib.suppress(ssl.SSLWantReadError):
                pair.peer.do_handshake()
            pair.arrives()
        # As uvloop closes: without `connection_lost`, `is_closing` stays false, and a write would raise.
        pair.wire.write, pair.wire.abort = late_writes.append, lambda: None
        raise asyncio.CancelledError

    with pytest.raises(asyncio.CancelledError):
        await tls.open_tls(connect, pair.ours, pair.context)
    await until(lambda: pair.ours.ends == [None])
    assert not late_writes


async def test_the_protocol_pauses_writing_while_the_socket_is_full(contexts):
    pair, calls = await Pair(contexts).open(), []
    pair.ours.pause_writing, pair.ours.resume_writing = lambda: calls.append("pause"), lambda: calls.append("resume")
    pair.wire.protocol.pause_writing()
    assert calls == ["pause"]
    pair.wire.protocol.resume_writing()
    assert calls == ["pause", "resume"]


def expanded(secret, label, length):
    """HKDF-Expand-Label of RFC 8446, 7.1."""
    label = b"tls13 " + label
    return HKDFExpand(SHA384(), length, length.to_bytes(2) + bytes([len(label)]) + label + b"\0").derive(secret)


def first_record(secret, content, content_type):
    header = b"\x17\3\3" + (len(content) + 17).to_bytes(2)
    cipher, nonce = AESGCM(expanded(secret, b"key", 32)), expanded(secret, b"iv", 12)
    return header + cipher.encrypt(nonce, content + bytes([content_type]), header)


async def test_the_reply_to_a_key_update_waits_for_our_next_write(files, tmp_path):
    """A producer with `acks=0` may have closed by now, and its kernel would discard its last records for a reply."""
    client = trusting(files[0])
    client.keylog_filename = tmp_path / "keys"
    pair = await Pair((server_context(Ssl(cert_file=files[1].both_file), "none"), client)).open()
    assert pair.peer.cipher()[0] == "TLS_AES_256_GCM_SHA384"
    lines = (tmp_path / "keys").read_text().splitlines()
    (secret,) = (bytes.fromhex(line.split()[2]) for line in lines if line.startswith("CLIENT_TRAFFIC_SECRET_0"))
    written, to_peer = [], pair.wire.write
    pair.wire.write = written.append
    # OpenSSL replies to one update when the next arrives.
    for _ in range(2):
        pair.wire.protocol.data_received(first_record(secret, b"\x18\0\0\1\1", 22))
        secret = expanded(secret, b"traffic upd", 48)
    pair.wire.protocol.data_received(first_record(secret, b"records", 23))
    assert (pair.ours.received, written) == (b"records", [])
    pair.ours.transport.write(b"response")
    to_peer(b"".join(written))
    assert pair.peer_reads() == b"response"


DAMAGED = b"\x17\x03\x03\x00\x40" + bytes(64)


@pytest.fixture(scope="module")
def usual(files):
    """The contexts of TLS 1.3, for tests that leave them as they are."""
    return server_context(Ssl(cert_file=files[1].both_file), "none"), trusting(files[0])


@pytest.fixture
def sockets():
    ours, theirs = socket.socketpair()
    with ours, theirs:
        yield ours, theirs


def refuse_writes(transport, error):
    transport._write = Mock(side_effect=error)


@pytest.mark.parametrize("connects_s", [0, 4])
@in_simulated_time
async def test_a_handshake_that_takes_too_long_is_aborted(usual, connects_s):
    pair = Pair(usual)

    async def connect(factory):
        await sleep_until(connects_s)
        pair.wire.protocol = factory()
        pair.wire.protocol.connection_made(pair.wire)

    with pytest.raises(ConnectionAbortedError, match="timed out"):
        await tls.open_tls(connect, pair.ours, pair.context, timeout_s=3)
    assert (elapsed_s(), pair.wire.closed, pair.ours.ends) == (max(3, connects_s), True, [])


async def test_a_connection_that_fails_leaves_no_timer(usual, monkeypatch):
    monkeypatch.setattr(asyncio.get_running_loop(), "call_later", call_later := Mock())
    with pytest.raises(ConnectionRefusedError):
        await tls.open_tls(Mock(side_effect=ConnectionRefusedError), Recorder(), usual[0], timeout_s=3)
    assert call_later.return_value.cancel.called


async def test_a_cancelled_handshake_closes_its_socket(usual):
    pair = Pair(usual)
    opening = await pair.begin()
    opening.cancel()
    await asyncio.wait([opening])
    assert (opening.cancelled(), pair.wire.closed) == (True, True)


@pytest.mark.parametrize(("exc", "raised"), [(None, ConnectionResetError), (BrokenPipeError(), BrokenPipeError)])
async def test_a_connection_that_ends_within_the_handshake_is_none_of_the_protocols_business(usual, exc, raised):
    pair = Pair(usual)
    pair.ours.pause_writing = pair.ours.resume_writing = lambda: pair.ours.ends.append("flow control")
    opening = await pair.begin()
    pair.wire.protocol.pause_writing()
    pair.wire.protocol.resume_writing()
    pair.wire.protocol.connection_lost(exc)
    with pytest.raises(raised):
        await opening
    assert (pair.ours.transport, pair.ours.ends) == (None, [])


async def test_an_aborted_handshake_does_not_go_on(usual):
    pair = Pair(usual)
    opening = await pair.begin()
    transport = pair.wire.protocol
    transport.time_out()
    transport.data_received(b"GET / HTTP/1.1\r\n\r\n")
    with pytest.raises(ConnectionAbortedError):
        await opening


async def test_a_handshake_message_may_be_longer_than_a_record(usual, files):
    client = trusting(files[0])
    client.set_alpn_protocols([f"{number:0250}" for number in range(80)])
    pair = await Pair((usual[0], client)).open(b"first")
    assert (pair.ours.received, pair.ours.transport.get_read_buffer_size()) == (b"first", 0)


@pytest.mark.parametrize(("ending", "kinds"), [("close", [str, type(None)]), ("damage", [ssl.SSLError])])
async def test_an_ending_that_comes_with_the_handshake_is_noticed(usual, ending, kinds):
    pair = Pair(usual)
    opening = await pair.begin()
    with contextlib.suppress(ssl.SSLWantReadError):
        pair.peer.do_handshake()
    pair.arrives()
    pair.peer.do_handshake()
    pair.peer_closes() if ending == "close" else pair.from_peer.write(DAMAGED)
    pair.arrives()
    await opening
    await asyncio.sleep(0)
    assert list(map(type, pair.ours.ends)) == kinds


@pytest.mark.parametrize("serves", [True, False])
async def test_a_transport_tells_of_itself_and_of_its_socket(usual, serves):
    pair, limits = Pair(usual, serves=serves), []
    pair.wire.get_extra_info, pair.wire.get_write_buffer_size = {"peername": "peer"}.get, lambda: 100
    pair.wire.set_write_buffer_limits = limits.append
    transport = (await pair.open()).ours.transport
    found = [transport.get_extra_info(name, "none") for name in ("sslcontext", "peercert", "peername")]
    assert found == ([pair.context, None, "peer"] if serves else ["none", "none", "peer"])
    assert (transport.is_reading(), transport.is_closing(), transport.can_write_eof()) == (True, False, False)
    assert (limits, transport.get_protocol()) == ([512 << 10], pair.ours)
    refuse_writes(transport, ssl.SSLWantReadError)
    transport.write(b"waits")
    assert transport.get_write_buffer_size() == 105


async def test_a_closed_transport_keeps_neither_openssl_nor_its_protocol_nor_its_socket(usual):
    pair = await Pair(usual).open()
    transport, plain = pair.ours.transport, pair.wire
    plain.get_extra_info = {"peername": "peer"}.get
    kept = weakref.ref(transport.get_extra_info("ssl_object"))
    transport.connection_lost(None)
    transport.connection_lost(None)
    assert (kept(), pair.ours.ends, transport.get_protocol() is pair.ours) == (None, [None], False)
    assert (transport.get_extra_info("peername"), transport.get_write_buffer_size()) == (None, 0)
    assert transport.get_extra_info("ssl_object") is not None
    assert (transport.is_closing(), tls.take_unread(transport)) == (True, b"")


async def test_input_goes_to_the_protocol_that_was_set_last_and_is_never_empty(usual):
    pair, pieces = await Pair(usual).open(), []
    pair.ours.transport.set_protocol(Mock(data_received=pieces.append))
    for data in (b"one", b"two"):
        pair.peer.write(data)
    pair.arrives()
    pair.peer.write(b"three")
    pair.arrives(20)
    assert (pieces, pair.ours.received) == ([b"onetwo", b"three"], b"")


@pytest.mark.parametrize("we_close", [False, True])
async def test_a_close_of_the_peer_that_comes_alone_ends_the_connection_without_an_error(contexts, we_close):
    pair = await Pair(contexts).open()
    transport, seen = pair.ours.transport, []
    pair.wire.get_extra_info = {"socket": "asked"}.get
    pair.ours.connection_lost = lambda exc: seen.append((exc, transport.get_extra_info("socket")))
    if we_close:
        transport.close()
    pair.peer_closes()
    pair.arrives()
    assert pair.wire.closed
    transport.connection_lost(BrokenPipeError())
    assert (pair.ours.ends, seen) == ([] if we_close else ["eof"], [(None, None)])


@pytest.mark.parametrize("behind", [b"", DATA[:40_000]], ids=["alone", "with more"])
async def test_a_damaged_record_aborts_the_connection_without_a_word(usual, behind):
    pair = await Pair(usual).open()
    pair.wire.write = (written := []).append
    pair.wire.protocol.data_received(DAMAGED + behind)
    await asyncio.sleep(0)
    (error,) = pair.ours.ends
    # The name depends on the version of OpenSSL: the first is that of 3.0, the second that of 3.6.
    assert error.reason in ("DECRYPTION_FAILED_OR_BAD_RECORD_MAC", "RECORD_LAYER_FAILURE")
    assert written == []


@pytest.mark.parametrize(
    ("socket_error", "we_close", "kind"),
    [(0, False, type(None)), (104, False, ConnectionResetError), (104, True, type(None))],
)
async def test_the_end_of_the_socket_closes_the_connection_and_is_an_error_if_it_was_a_reset(
    usual, socket_error, we_close, kind
):
    pair = await Pair(usual).open()
    transport = pair.ours.transport
    pair.wire.get_extra_info = {"socket": Mock(getsockopt=lambda *_: socket_error)}.get
    if we_close:
        transport.close()
    assert transport.eof_received()
    assert (transport.is_closing(), pair.wire.closed) == (True, True)
    await asyncio.sleep(0)
    assert list(map(type, pair.ours.ends)) == [kind]


def test_a_transport_without_a_socket_was_not_reset_and_has_nothing_unread(sockets):
    sockets[0].close()
    for transport in (asyncio.Transport(), asyncio.Transport({"socket": sockets[0]})):
        assert (tls.was_reset(transport), tls.take_unread(transport)) == (False, b"")


@pytest.mark.parametrize(
    ("exc", "we_close", "received"),
    [(BrokenPipeError(), False, b"unread"), (BrokenPipeError(), True, b""), (None, False, b"")],
)
async def test_what_a_failed_write_leaves_in_the_socket_is_delivered_before_the_error(
    usual, sockets, exc, we_close, received
):
    pair = await Pair(usual).open()
    transport, seen = pair.ours.transport, []
    pair.wire.get_extra_info = {"socket": sockets[0]}.get
    pair.ours.data_received = lambda data: seen.append((data, transport.is_closing()))
    pair.ours.connection_lost = lambda exc: seen.append((exc, transport.get_extra_info("socket")))
    pair.peer.write(b"unread")
    sockets[1].send(pair.from_peer.read())
    if we_close:
        transport.close()
    transport.connection_lost(exc)
    assert seen == [(received, True)] * bool(received) + [(exc, sockets[0])]


async def paused_with_early_input(usual):
    pair = Pair(usual)
    pair.ours.pauses = True
    return await pair.open(b"early")


async def test_unread_input_is_taken_in_its_order_and_only_once(usual, sockets):
    pair = await paused_with_early_input(usual)
    pair.wire.get_extra_info = {"socket": sockets[0]}.get
    pair.peer.write(b" and late")
    sockets[1].send(pair.from_peer.read())
    assert [tls.take_unread(pair.ours.transport) for _ in range(2)] == [b"early and late", b""]
    pair.ours.transport.resume_reading()
    await asyncio.sleep(0)
    assert (pair.ours.received, pair.wire.reads) == (b"", True)


async def test_close_that_was_taken_is_reported(usual, sockets):
    pair = await paused_with_early_input(usual)
    pair.wire.get_extra_info = {"socket": sockets[0]}.get
    pair.peer_closes()
    sockets[1].send(pair.from_peer.read())
    assert tls.take_unread(pair.ours.transport) == b"early"
    pair.ours.transport.resume_reading()
    await asyncio.sleep(0)
    assert pair.ours.ends[:1] == ["eof"]


async def test_early_input_can_be_taken_after_the_end(usual):
    transport = (await paused_with_early_input(usual)).ours.transport
    transport.connection_lost(None)
    assert tls.take_unread(transport) == b"early"


@pytest.mark.parametrize(
    ("meanwhile", "received", "unread"),
    [("pause_reading", b"", 5), ("close", b"", 0), ("resume_reading", b"early", 0), ("lost", b"", 5)],
)
async def test_early_input_is_delivered_only_if_reading_is_still_wanted(usual, meanwhile, received, unread):
    pair = await paused_with_early_input(usual)
    transport = pair.ours.transport
    assert not transport.is_reading()
    transport.resume_reading()
    transport.connection_lost(None) if meanwhile == "lost" else getattr(transport, meanwhile)()
    await asyncio.sleep(0)
    assert (pair.ours.received, transport.get_read_buffer_size()) == (received, unread)


@in_simulated_time
async def test_a_closing_transport_ignores_its_protocol_and_waits_two_seconds_for_the_peer(usual):
    pair = await Pair(usual).open()
    transport, closed_s = pair.ours.transport, elapsed_s()
    pair.ours.pause_writing = pair.ours.resume_writing = lambda: pair.ours.ends.append("flow control")
    transport.close()
    assert pair.peer.read(RECORD_BYTES) == b"", "it is told of the close"
    pair.wire.write = (written := []).append
    await sleep_until(closed_s + 1.99)
    for ignored in (transport.close, transport.pause_reading, transport.pause_writing, transport.resume_writing):
        ignored()
    transport.write(b"late")
    transport.writelines([b"late"])
    assert (written, pair.wire.reads, pair.ours.ends) == ([], True, [])
    await sleep_until(closed_s + 2.01)
    assert pair.ours.ends == [None]


async def test_the_timer_of_a_close_ends_with_the_connection(usual):
    pair = await Pair(usual).open()
    pair.ours.transport.close()
    transport, pair.ours.transport = weakref.ref(pair.ours.transport), None
    pair.wire.close()
    await asyncio.sleep(0)
    assert transport() is None


async def test_an_aborted_transport_takes_no_more_output_and_does_not_read_again(usual):
    pair = await Pair(usual).open()
    transport = pair.ours.transport
    pair.wire.write = (written := []).append
    transport.write(b"")
    transport.pause_reading()
    transport.abort()
    transport.write(b"late")
    transport.resume_reading()
    assert (written, pair.wire.reads, pair.wire.closed) == ([], False, True)


@pytest.mark.parametrize("size", [1, 20_000])
async def test_a_write_that_openssl_refuses_aborts_the_connection_with_its_error(usual, size):
    pair, error = await Pair(usual).open(), ssl.SSLError("refused")
    refuse_writes(pair.ours.transport, error)
    pair.ours.transport.write(bytes(size))
    await asyncio.sleep(0)
    assert pair.ours.ends == [error]


async def test_output_waits_for_the_rest_of_a_handshake_message_until_it_is_above_8_mib(usual):
    pair, closing = await Pair(usual).open(), []
    refuse_writes(pair.ours.transport, ssl.SSLWantReadError)
    for size in (8 << 20, 1, 1):
        pair.ours.transport.write(bytes(size))
        closing.append(pair.ours.transport.is_closing())
    assert closing == [False, False, True]


async def test_replies_to_key_updates_do_not_pile_up(usual, files, tmp_path, monkeypatch):
    reply_bytes = len(first_record(bytes(48), b"\x18\0\0\1\0", 22))
    monkeypatch.setattr(tls, "_WITHHELD_BYTES_MAX", 2 * reply_bytes)
    client = trusting(files[0])
    client.keylog_filename = tmp_path / "keys"
    pair = await Pair((usual[0], client)).open()
    lines = (tmp_path / "keys").read_text().splitlines()
    (secret,) = (bytes.fromhex(line.split()[2]) for line in lines if line.startswith("CLIENT_TRAFFIC_SECRET_0"))
    pair.wire.write = (written := []).append
    for _ in range(5):
        pair.wire.protocol.data_received(first_record(secret, b"\x18\0\0\1\1", 22))
        secret = expanded(secret, b"traffic upd", 48)
    assert list(map(len, written)) == [3 * reply_bytes]


async def test_what_follows_the_close_of_the_peer_is_ignored(usual):
    pair = await Pair(usual).open()
    pair.peer.write(b"last")
    pair.peer_closes()
    pair.from_peer.write(DAMAGED)
    pair.arrives()
    await asyncio.sleep(0)
    assert (pair.ours.received, pair.ours.ends) == (b"last", ["eof", None])


async def test_a_close_discards_early_input_and_does_not_wait_for_a_peer_that_has_closed_behind_it(usual):
    pair = Pair(usual)
    pair.ours.pauses = True
    transport = (await pair.open(b"early", closes=True)).ours.transport
    assert (transport.get_read_buffer_size(), pair.wire.closed) == (5, False)
    transport.close()
    assert (transport.get_read_buffer_size(), pair.wire.closed) == (0, True)
