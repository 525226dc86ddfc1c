"""A reload that nobody has requested does not weaken security, because the YAML file may be half written."""

from pathlib import Path

import pytest

from tests.support.certificates import Authority
from tidegate.config.load import load_sidecar
from tidegate.sidecar.net.admin.counters import Counters
from tidegate.sidecar.reloading import SIGNAL, Reloader

CLUSTER = "cluster:\n  bootstrap_servers: 127.0.0.1:9\n"
LIMITS = "limits:\n  connections: 77\n"
TOKEN = "admin:\n  token_file: token\n"
LISTENER = """listeners:
  - security:
      protocol: SSL
      ssl:
        cert_file: own.pem
        ca_file: ca.pem
        crl_file: crl.pem
      client_auth: required
"""
PROPERTIES = "  command_config: client.properties\n"
TLS = "security.protocol=SSL\n"
NO_HOSTNAME_CHECK = f"{TLS}ssl.endpoint.identification.algorithm=\n"


class Running:
    """Stands for a running sidecar, and records what its `Reloader` applies."""

    def __init__(self, text):
        Path("sidecar.yaml").write_text(text)
        self.config = load_sidecar("sidecar.yaml")
        self.files = None
        self.counters = Counters()
        self.reloader = Reloader(self, Path("sidecar.yaml"), self.counters)

    def reconfigure(self, config, security):
        self.config, self.files = config, security

    async def notices(self, files):
        """Saves the files, or deletes those whose text is None, and lets the `Reloader` notice the change."""
        save(files)
        await self.reloader.check_files()
        await self.reloader.check_files()


def save(files):
    for name, text in files.items():
        Path(name).unlink(missing_ok=True)
        if text is not None:
            Path(name).write_text(text)


@pytest.fixture
def authority(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    made = Authority(tmp_path, "authority")
    sources = {"ca.pem": made.ca_file, "own.pem": made.sign("first").both_file, "crl.pem": made.revoke(made.sign("a"))}
    save({name: file.read_text() for name, file in sources.items()} | {"token": "first", "client.properties": TLS})
    return made


@pytest.fixture
def start(authority):
    started = []
    yield lambda text: started.append(Running(text)) or started[-1]
    for each in started:
        each.reloader.close()


@pytest.mark.logs("is not applied, because it weakens security")
async def test_half_a_file_is_not_applied_until_it_is_whole(start, caplog):
    sidecar = start(CLUSTER + TOKEN)
    before = sidecar.config
    await sidecar.notices({"sidecar.yaml": CLUSTER + LIMITS})
    assert (sidecar.config.admin, sidecar.config.limits) == (before.admin, before.limits)
    assert sidecar.files.admin_token == "first"
    assert "sidecar.yaml is not applied, because it weakens security: admin.token_file is off" in caplog.text
    assert "send SIGHUP or restart" in caplog.text
    await sidecar.notices({})
    assert (sidecar.counters.reloads, sidecar.counters.last_reload_refused) == ({"refused": 1}, True)
    await sidecar.notices({"sidecar.yaml": CLUSTER + LIMITS + TOKEN})
    assert (sidecar.config.limits.connections, sidecar.counters.last_reload_refused) == (77, False)


async def test_sighup_applies_the_weakening(start):
    sidecar = start(CLUSTER + TOKEN)
    await sidecar.notices({"sidecar.yaml": CLUSTER})
    assert sidecar.config.admin.token_file == Path("token")
    await sidecar.reloader.reload(SIGNAL)
    assert (sidecar.files.admin_token, sidecar.counters.last_reload_refused) == (None, False)


@pytest.mark.parametrize("left", [LISTENER, ""], ids=["reloadable", "needs a restart"])
async def test_certificates_revocations_and_token_are_still_reloaded(start, authority, left):
    sidecar = start(CLUSTER + LISTENER + TOKEN)
    await sidecar.notices({"sidecar.yaml": CLUSTER + left})
    (first,) = sidecar.files.contexts
    renewed = authority.sign("second", age_days=10).both_file.read_text()
    await sidecar.notices({"own.pem": renewed, "crl.pem": authority.revoke(authority.sign("b")).read_text()})
    (second,) = sidecar.files.contexts
    assert second.presented[1] < first.presented[1]
    assert second.trusted != first.trusted
    await sidecar.notices({"token": "second"})
    assert sidecar.files.admin_token == "second"
    assert sidecar.counters.reloads == {"refused": 3}


@pytest.mark.parametrize("admin", [TOKEN, ""], ids=["same YAML", "weaker YAML"])
async def test_change_of_the_properties_applies_even_if_it_weakens(start, admin):
    sidecar = start(CLUSTER + PROPERTIES + TOKEN)
    await sidecar.notices({"client.properties": NO_HOSTNAME_CHECK, "sidecar.yaml": CLUSTER + PROPERTIES + admin})
    assert (sidecar.config.cluster.security.ssl.verify_hostname, sidecar.files.admin_token) == (False, "first")


async def test_yaml_that_names_weaker_properties_is_not_applied(start):
    sidecar = start(CLUSTER + PROPERTIES)
    await sidecar.notices({"other": NO_HOSTNAME_CHECK, "sidecar.yaml": f"{CLUSTER}  command_config: other\n"})
    assert sidecar.config.cluster.security.ssl.verify_hostname


async def test_accepted_weakening_that_awaits_a_restart_blocks_no_later_change(start):
    weaker = "listeners:\n  - identity: sidecar\n"
    sidecar = start(CLUSTER + TOKEN)
    save({"sidecar.yaml": CLUSTER + weaker + TOKEN})
    await sidecar.reloader.reload(SIGNAL)
    await sidecar.notices({"sidecar.yaml": CLUSTER + weaker + LIMITS + TOKEN})
    assert sidecar.config.limits.connections == 77
    await sidecar.notices({"sidecar.yaml": CLUSTER + weaker + LIMITS})
    assert sidecar.files.admin_token == "first"


async def test_default_trust_store_that_is_being_replaced_does_not_widen_the_trust(start, monkeypatch, caplog):
    monkeypatch.setenv("KAFKA_OPTS", "-Djavax.net.ssl.trustStore=store.pem")
    certificate = Path("ca.pem").read_text()  # noqa: ASYNC240 - nothing else runs in this loop
    save({"store.pem": certificate})
    sidecar = start(CLUSTER + PROPERTIES)
    await sidecar.notices({"store.pem": None})
    assert sidecar.config.cluster.security.ssl.ca_file == Path("store.pem")
    assert "store.pem: no longer exists; restore it, or send SIGHUP" in caplog.text
    await sidecar.notices({"store.pem": certificate})
    assert sidecar.counters.reloads == {"refused": 1, "done": 1}
