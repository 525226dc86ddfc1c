"""A reload that nobody has requested does not weaken security, because a file may be half written."""

from pathlib import Path

import pytest

from tests.support.certificates import Authority
from tidegate.config.load import from_arguments, load_sidecar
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
CLIENT = "client.properties"
LOGIN = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=ann\nsasl.password=first\n"
CA = "ssl.ca.location=ca.pem\n"
CERTIFICATE = "ssl.certificate.location=own.pem\n"
both_ways = pytest.mark.parametrize(
    "yaml", [None, f"{CLUSTER}{PROPERTIES}listeners: [{{identity: sidecar}}]\n"], ids=["option", "key"]
)


class Running:
    """Stands for a running sidecar, and records what its `Reloader` applies."""

    def __init__(self, text):
        """`text` is the YAML file. With None, the sidecar is started with `--command-config`."""
        source = None if text is None else Path("sidecar.yaml")
        if source is None:
            self.config = from_arguments(bootstrap="127.0.0.1:9", command_config=CLIENT, identity="sidecar")
        else:
            source.write_text(text)
            self.config = load_sidecar(source)
        self.files = None
        self.counters = Counters()
        self.reloader = Reloader(self, source, self.counters)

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


@both_ways
@pytest.mark.parametrize(("half", "key"), [(LOGIN + CERTIFICATE, "ca_file"), (LOGIN + CA, "cert_file")])
async def test_half_the_properties_apply_only_after_sighup(start, caplog, yaml, half, key):
    save({CLIENT: LOGIN + CA + CERTIFICATE})
    sidecar = start(yaml)
    before = sidecar.config.cluster.security
    await sidecar.notices({CLIENT: half})
    assert (sidecar.config.cluster.security, sidecar.counters.reloads) == (before, {"refused": 1})
    assert f"{CLIENT} is not applied, because it weakens security: cluster.security.ssl.{key} is off" in caplog.text
    await sidecar.reloader.reload(SIGNAL)
    assert getattr(sidecar.config.cluster.security.ssl, key) is None


@both_ways
async def test_no_beginning_of_the_properties_widens_the_trust(start, yaml):
    whole = LOGIN + CA
    save({CLIENT: whole})
    sidecar = start(yaml)
    for length in range(len(whole)):
        await sidecar.notices({CLIENT: whole[:length]})
        assert sidecar.config.cluster.security.ssl.ca_file == Path("ca.pem"), whole[:length]


async def test_half_a_yaml_file_of_command_config_is_not_applied(start):
    save({CLIENT: "protocol: SSL\nssl:\n  cert_file: own.pem\n  ca_file: ca.pem\n"})
    sidecar = start(None)
    await sidecar.notices({CLIENT: "protocol: SSL\nssl:\n  cert_file: own.pem\n"})
    assert (sidecar.config.cluster.security.ssl.ca_file, sidecar.counters.reloads) == (Path("ca.pem"), {"refused": 1})


@both_ways
async def test_new_password_certificate_and_ca_apply_by_themselves(start, authority, yaml):
    save({CLIENT: LOGIN + CA + CERTIFICATE})
    sidecar = start(yaml)
    own = authority.sign("second").both_file
    replaced = f"ssl.ca.location={authority.ca_file}\nssl.certificate.location={own}\n"
    await sidecar.notices({CLIENT: LOGIN.replace("first", "second") + replaced})
    security = sidecar.config.cluster.security
    assert (security.ssl.ca_file, security.ssl.cert_file) == (authority.ca_file, own)
    assert (security.sasl.password_file.content, sidecar.counters.reloads) == (b"second", {"done": 1})


async def test_refused_yaml_does_not_let_weaker_properties_in(start):
    sidecar = start(CLUSTER + PROPERTIES + TOKEN)
    await sidecar.notices({CLIENT: NO_HOSTNAME_CHECK, "sidecar.yaml": CLUSTER + PROPERTIES})
    assert (sidecar.config.cluster.security.ssl.verify_hostname, sidecar.files.admin_token) == (True, "first")


@both_ways
async def test_running_ca_file_is_still_reloaded_after_a_refusal(start, authority, tmp_path, monkeypatch, yaml):
    """The system trusts another CA than the properties. That CA is trusted only once it is in the running CA file."""
    public = Authority(tmp_path, "public")
    monkeypatch.setenv("SSL_CERT_FILE", str(public.ca_file))
    save({CLIENT: LOGIN + CA})
    sidecar = start(yaml)
    await sidecar.notices({CLIENT: LOGIN})
    assert trusted_names(sidecar) == ["authority"]
    await sidecar.notices({"ca.pem": public.ca_file.read_text()})
    assert (trusted_names(sidecar), sidecar.counters.reloads) == (["public"], {"refused": 2})


def trusted_names(sidecar):
    return [each["subject"][-1][0][1] for each in sidecar.files.access.context.get_ca_certs()]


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
