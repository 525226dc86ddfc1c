"""The TLS transport, against a peer in memory whose bytes are cut and joined at will."""

import asyncio
import contextlib
import gc
import random
import ssl
import weakref

import pytest
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA384
from cryptography.hazmat.primitives.kdf.hkdf import HKDFExpand

from tests.support.certificates import Authority
from tests.support.waiting import until
from tests.unit.sidecar.security.test_tls import trusting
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

    async def open(self, first=b""):
        """The peer sends ``first`` along with the end of its handshake."""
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
