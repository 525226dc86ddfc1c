"""Who logs in with a client's Kerberos settings. It needs neither the extra nor a KDC."""

import re
import sys

import pytest
from click.testing import CliRunner

from tidegate.cli.group import tidegate
from tidegate.config.cluster_arguments import load_cluster
from tidegate.config.faults import ConfigError

PROTOCOL = "security.protocol=SASL_SSL\n"
GSSAPI = f"{PROTOCOL}sasl.mechanism=GSSAPI\n"
JAVA = f"{PROTOCOL}sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required "
RDKAFKA = f"{GSSAPI}sasl.kerberos.keytab=a.keytab\nsasl.kerberos.principal=app\n"
KINIT = f"{RDKAFKA}sasl.kerberos.kinit.cmd="
FROM_KEYTAB = '-t "%{sasl.kerberos.keytab}" -k %{sasl.kerberos.principal}'
KEYTAB = {"principal": "app", "keytab_file": "a.keytab"}


@pytest.fixture
def read(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "a.keytab").touch()

    def read(text):
        (tmp_path / "f").write_text(text)
        sasl = load_cluster("127.0.0.1:9", "f").security.sasl.model_dump()
        assert sasl.pop("mechanism") == "GSSAPI"
        return {
            key.removeprefix("kerberos_"): value
            for key, value in sasl.items()
            if key.startswith("kerberos_") and value not in (None, "kafka")
        }

    return read


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (f'{JAVA}useKeyTab=true storeKey=true debug=false keyTab="a.keytab" principal=app;', KEYTAB),
        (f'{JAVA}useKeyTab=TRUE keyTab="FILE:a.keytab" principal=app client=true useTicketCache=false;', KEYTAB),
        (f'{JAVA}useKeyTab=true keyTab="a.keytab" principal=app useTicketCache=true;', KEYTAB),
        (f'{JAVA}useKeyTab=true keyTab="missing" principal=app useTicketCache=true;', {"principal": "app"}),
        (f'{JAVA}useKeyTab=true keyTab="a.keytab" useTicketCache=true;', {}),
        (f'{JAVA}keyTab="a.keytab" useTicketCache=true renewTGT=true ticketCache="c";', {"ticket_cache": "c"}),
        (f"{JAVA}useTicketCache=true serviceName=bus;\nsasl.kerberos.service.name=bus", {"service_name": "bus"}),
        (f"{JAVA}useTicketCache=true;\nsasl.kerberos.keytab=a.keytab\nsasl.kerberos.kinit.cmd=/opt/k", {}),
        (GSSAPI, {}),
        (f"{PROTOCOL}sasl.kerberos.service.name=bus\nsasl.kerberos.ticket.renew.jitter=0.1", {"service_name": "bus"}),
        (RDKAFKA, KEYTAB),
        (f"{GSSAPI}sasl.kerberos.keytab=a.keytab", {**KEYTAB, "principal": "kafkaclient"}),
        (f"{RDKAFKA}sasl.kerberos.min.time.before.relogin=0", {"principal": "app"}),
        (f"{KINIT}kinit -R {FROM_KEYTAB} || kinit {FROM_KEYTAB}", KEYTAB),
        (f"{KINIT}/usr/bin/kinit -kt %{{sasl.kerberos.keytab}} %{{sasl.kerberos.principal}}", KEYTAB),
        (f"{KINIT}kinit -kt a.keytab app", KEYTAB),
        (f"{KINIT}kinit -R || /usr/bin/kinit 'app' -k -t 'a.keytab'", KEYTAB),
        (f"{KINIT}kinit -R", {"principal": "app"}),
        (f"{KINIT}true", {"principal": "app"}),
        ("protocol: SASL_SSL\nsasl: {mechanism: gssapi, kerberos_ticket_cache: 'KCM:'}", {"ticket_cache": "KCM:"}),
    ],
)
def test_who_logs_in(read, text, expected):
    assert read(text) == expected


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        (f"{JAVA};", "f:2: sasl.jaas.config: needs useKeyTab=true with keyTab and principal, or useTicketCache"),
        (f'{JAVA}keyTab="a.keytab" principal=app;', "f:2: sasl.jaas.config: needs useKeyTab=true"),
        (f"{JAVA}useKeyTab=true principal=app;", "f:2: sasl.jaas.config: needs useKeyTab=true"),
        (f"{JAVA}useKeyTab=true keyTab=a principle=app;", "is a security setting that is not supported, or misspelt"),
        (f"{JAVA}useTicketCache=true serviceName=a;\nsasl.kerberos.service.name=b", "must be the same as sasl.kerb"),
        (f"{JAVA}useTicketCache=true;\nsasl.login.callback.handler.class=a.Own", "f:3: sasl.login.callback.handler"),
        (f"{GSSAPI}sasl.jaas.config=a.PlainLoginModule required;", "must have the login module Krb5LoginModule"),
        (f"{PROTOCOL}sasl.jaas.config=a.PlainLoginModule required;", "f:1: security.protocol: needs sasl.mechanism"),
        (f"{PROTOCOL}sasl.kerberos.service.name=a\nsasl.username=a", "f:1: security.protocol: needs sasl.mechanism"),
        (f"{KINIT}echo hunter2 | kinit other", "f:5: sasl.kerberos.kinit.cmd: is not run"),
        (f"{KINIT}kinit -kt a.keytab app/admin", "f:5: sasl.kerberos.kinit.cmd: is not run"),
        (f"{KINIT}kinit -kt other.keytab other", "f:5: sasl.kerberos.kinit.cmd: is not run"),
        (
            "protocol: SASL_SSL\nsasl: {mechanism: GSSAPI, kerberos_keytab_file: a}",
            "kerberos_principal: required with kerberos_keytab_file",
        ),
    ],
)
def test_faults(read, text, fault):
    with pytest.raises(ConfigError, match=re.escape(fault)) as caught:
        read(text)
    assert "hunter2" not in str(caught.value)


def test_misspelt_option_gets_a_warning(read, caplog):
    assert read(f"{JAVA}useTicketCache=true principle=app;") == {}
    assert "is ignored; it is misspelt" in caplog.text


@pytest.mark.parametrize("variable", ["KAFKA_JMX_OPTS", "JAVA_OPTS_APPEND"])
def test_jaas_file_of_jmx_leaves_the_ticket_cache(variable, read, monkeypatch, tmp_path):
    (tmp_path / "jmx.conf").write_text("Jmx { a.LdapLoginModule required; };")
    monkeypatch.setenv(variable, "-Djava.security.auth.login.config=jmx.conf")
    assert read(GSSAPI) == {}


def test_a_jaas_file_is_not_replaced_by_whoever_has_a_ticket(read, monkeypatch):
    monkeypatch.setenv("KAFKA_OPTS", "-Djava.security.auth.login.config=jaas.conf")
    with pytest.raises(ConfigError, match=r"KAFKA_OPTS: -Djava.*: jaas.conf: cannot be read"):
        read(GSSAPI)
    assert read(RDKAFKA) == KEYTAB


def test_the_missing_extra_is_named(read, monkeypatch):
    read(GSSAPI)
    package = "tidegate.sidecar.net.credentials"
    for name in ("kerberos", "gss"):
        monkeypatch.delitem(sys.modules, f"{package}.{name}", raising=False)
        monkeypatch.delattr(f"{package}.{name}", raising=False)
    monkeypatch.setitem(sys.modules, "gssapi", None)
    result = CliRunner().invoke(tidegate, ["wait", "--bootstrap", "127.0.0.1:9", "--command-config", "f"])
    assert (result.exit_code, "its extra `kerberos`" in result.stderr) == (2, True)
