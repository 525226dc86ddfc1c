"""A SCRAM client's reads leave a late broker if the client is the sidecar's user, and never as another principal."""

import asyncio
import base64

import pytest

from tests.simulation.whole.clients import DIRECT, Register
from tests.simulation.whole.logins import SCRAM, LoginFailed, create_scram_user, log_in, scram_security
from tests.simulation.whole.scene import READ, scripted
from tidegate.backend.metadata.image.tokens import TokenSettings
from tidegate.codec.api_keys import ApiKey

pytestmark = pytest.mark.slow

HANDSHAKE = ApiKey.SASL_HANDSHAKE, 1, {"mechanism": SCRAM}
ALICE_FIRST = ApiKey.SASL_AUTHENTICATE, 1, {"auth_bytes": b"n,,n=alice,r=nonce"}


async def start(scene, **security):
    await scene.start_cluster(**security)
    await scene.start_sidecar()


@scripted
async def test_own_user_reads_its_write(scene):
    await start(scene)
    orders = Register("topic", "orders")
    through = await scene.connect("alice")
    direct = await scene.connect("alice", route=DIRECT)
    await through.ask(orders.write(1, 30_000))
    assert orders.value_in(await through.ask(READ))
    assert not orders.value_in(await direct.ask(READ))


@pytest.mark.ci
@scripted
async def test_other_user(scene):
    await start(scene)
    assert await scene.read(await scene.connect("alice")) == "User:alice"
    assert await scene.read(await scene.connect("bob")) is None
    (warning,) = (line for line in scene.log if "request failed" in line)
    assert "give the sidecar the client's SCRAM user" in warning


@pytest.mark.ci
@scripted
async def test_wrong_password(scene):
    await start(scene)
    alice = await scene.connect("alice")
    mistaken = await scene.connect()
    with pytest.raises(LoginFailed):
        await log_in(mistaken.ask, SCRAM, "alice", "wrong")
    assert await scene.read(mistaken) is None
    assert await scene.read(alice) == "User:alice"


@pytest.mark.parametrize("former", [None, "alice", "bob"])
@scripted
async def test_unfinished_login(scene, former):
    await start(scene)
    client = await scene.connect(former)
    await asyncio.sleep(2)
    await client.ask(HANDSHAKE)
    assert not (await client.ask(ALICE_FIRST))["error_code"]
    assert await scene.read(client) is None


@scripted
async def test_pipelined_login(scene):
    await start(scene)
    client = await scene.connect()

    async def ask(request):
        """Sends the first message without waiting for the response to the handshake."""
        if request == HANDSHAKE:
            return None
        return await (client.ask(HANDSHAKE, request) if request == ALICE_FIRST else client.ask(request))

    await log_in(ask, SCRAM, "alice")
    assert await scene.read(client) is None


@scripted
async def test_authorization_id(scene):
    await start(scene)
    assert await scene.read(await scene.connect("alice", header="n,a=alice,")) == "User:alice"
    with pytest.raises(LoginFailed):
        await scene.connect("bob", header="n,a=alice,")


@pytest.mark.parametrize(("user", "own", "other"), [("a,b", "a=2Cb", "a=3D2Cb"), ("a=2Cb", "a=3D2Cb", "a=2Cb")])
@scripted
async def test_escaped_names(scene, user, own, other):
    await scene.start_cluster(users=("a,b", "a=2Cb"))
    await scene.start_sidecar(scram_security(user))
    assert await scene.read(await scene.connect(own)) == f"User:{user}"
    assert await scene.read(await scene.connect(other)) is None


@pytest.mark.parametrize("sidecar_has_token", [False, True])
@scripted
async def test_token_and_user_of_one_name(scene, sidecar_has_token):
    await scene.start_cluster(tokens=TokenSettings(secret="key"))
    token = await scene.admin.ask((ApiKey.CREATE_DELEGATION_TOKEN, 2, {"max_lifetime_ms": -1}))
    name = token["token_id"]
    password = base64.b64encode(token["hmac"]).decode()
    await scene.admin.ask(create_scram_user(name, password))
    await scene.start_sidecar(scram_security(name, password, extensions=["tokenauth=true"] * sidecar_has_token))
    as_token = await scene.read(await scene.connect(name, password=password, extensions=",tokenauth=true"))
    as_user = await scene.read(await scene.connect(name, password=password))
    assert (as_token, as_user) == (("User:client", None) if sidecar_has_token else (None, f"User:{name}"))


@scripted
async def test_expired_session(scene):
    await start(scene, session_lifetime_ms=20_000)
    expires = await scene.connect("alice")
    renews = await scene.connect("alice")
    assert await scene.read(expires) == "User:alice"
    await asyncio.sleep(15)
    await log_in(renews.ask, SCRAM, "alice")
    await asyncio.sleep(6)
    assert await scene.read(renews) == "User:alice"
    assert await scene.read(expires) is None


@pytest.mark.ci
@pytest.mark.parametrize("has_channel", [False, True])
@scripted
async def test_reload_to_another_user(scene, has_channel):
    await start(scene)
    alice = await scene.connect("alice")
    bob = await scene.connect("bob")
    if has_channel:
        await scene.read(alice)
    scene.reload(scram_security("bob"))
    assert await scene.read(await scene.connect("bob")) == "User:bob"
    assert await scene.read(alice) == "User:alice"
    assert await scene.read(bob) is None
    assert await scene.read(await scene.connect("alice")) is None


@pytest.mark.ci
@scripted
async def test_channel_keeps_its_user_when_it_logs_in_again(scene):
    await start(scene, session_lifetime_ms=20_000)
    alice = await scene.connect("alice")
    await scene.read(alice)
    scene.reload(scram_security("bob"))
    await asyncio.sleep(18)
    assert await scene.read(alice) == "User:alice"


@pytest.mark.ci
@pytest.mark.parametrize(("is_reloaded", "principal"), [(True, "User:alice"), (False, None)])
@scripted
async def test_new_password(scene, is_reloaded, principal):
    await start(scene)
    alice = await scene.connect("alice")
    await scene.admin.ask(create_scram_user("alice", "new secret"))
    await asyncio.sleep(1)
    if is_reloaded:
        scene.reload(scram_security("alice", "new secret"))
    assert await scene.read(alice) == principal
    assert not [line for line in scene.log if "secret" in line]


@pytest.mark.ci
@scripted
async def test_new_client_after_rotation(scene):
    await start(scene)
    alice = await scene.connect("alice")
    await scene.admin.ask(create_scram_user("alice", "new secret"))
    await asyncio.sleep(6)
    assert await scene.read(alice) is None
    scene.reload(scram_security("alice", "new secret"))
    assert await scene.read(await scene.connect("alice", password="new secret")) == "User:alice"


@scripted
async def test_session_expires_unannounced(scene):
    await start(scene, session_lifetime_ms=20_000)
    client = await scene.connect()

    def ask(request):
        api_key, version, body = request
        return client.ask((api_key, 0 if api_key == ApiKey.SASL_AUTHENTICATE else version, body))

    await log_in(ask, SCRAM, "alice")
    await asyncio.sleep(21)
    assert await scene.read(client) is None
