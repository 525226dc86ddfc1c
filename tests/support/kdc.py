"""MIT's Kerberos KDC on loopback, with a realm in one folder; and a GSSAPI login for fake brokers."""

import importlib
import importlib.util
import os
import signal
import socket
import subprocess
import time

import pytest

from tests.support import watchdog
from tests.support.kafka.ports import free_ports
from tests.support.programs import REQUIRE, program
from tests.support.waiting import PATIENCE_S
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode

REALM = "EXAMPLE.COM"
_CONFIG = """
[libdefaults]
default_realm = {realm}
dns_lookup_kdc = false
dns_lookup_realm = false
dns_canonicalize_hostname = false
udp_preference_limit = 1
qualify_shortname = {qualify_shortname}
kdc_timesync = {kdc_timesync}
[realms]
{realm} = {{
    kdc = 127.0.0.1:{port}
    database_name = {folder}/principals
    key_stash_file = {folder}/stash
    kdc_listen = 127.0.0.1:{port}
    kdc_tcp_listen = 127.0.0.1:{port}
    max_renewable_life = 1d
}}
[logging]
kdc = FILE:{folder}/kdc.log
default = FILE:{folder}/other.log
"""


def gssapi():
    """Returns the package; without it the test is skipped, or fails, as without a program."""
    if importlib.util.find_spec("gssapi") is None:
        end = pytest.fail if "krb5-config" in os.environ.get(REQUIRE, "").split() else pytest.skip
        end("gssapi is missing: install libkrb5-dev, and run `make .venv/kerberos`")
    return importlib.import_module("gssapi")


class Kdc:
    """A realm. The environment leads all Kerberos programs and libraries to it, and to none of the machine's files."""

    def __init__(self, folder, monkeypatch, realm=REALM):
        gssapi()
        self.realm = realm
        self.folder = folder
        self.config = folder / "krb5.conf"
        (self.port,) = free_ports(1)
        self._process = None
        self.configure()
        for name, value in {
            "KRB5_CONFIG": self.config,
            "KRB5_KDC_PROFILE": os.devnull,
            "KRB5CCNAME": f"FILE:{folder}/default.cache",
            "KRB5_CLIENT_KTNAME": f"FILE:{folder}/none.keytab",
            "KRB5RCACHETYPE": "none",
        }.items():
            monkeypatch.setenv(name, str(value))
        _run(program("kdb5_util", "krb5-kdc"), "create", "-s", "-P", "master-secret")

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stop()

    def configure(self, qualify_shortname='""', kdc_timesync=1):
        settings = {"qualify_shortname": qualify_shortname, "kdc_timesync": kdc_timesync}
        self.config.write_text(_CONFIG.format(realm=self.realm, port=self.port, folder=self.folder, **settings))

    def start(self, clock=None):
        """Returns when it accepts connections; `clock` is an offset for its time, such as `+1h`."""
        watchdog.end_with_me()
        faketime = [program("faketime", "faketime"), "-f", clock] if clock else []
        command = [*faketime, program("krb5kdc", "krb5-kdc"), "-n"]
        self._process = subprocess.Popen(command, stderr=subprocess.DEVNULL, start_new_session=True)
        self._wait_until(accepts=True)

    def stop(self):
        if self._process is not None:
            self.signal(signal.SIGKILL)
            self._process.wait()
            self._process = None
            self._wait_until(accepts=False)

    def signal(self, number):
        os.killpg(self._process.pid, number)

    def add(self, principal, lifetime_s=3600):
        """Returns the keytab of a new principal."""
        self.admin(f'addprinc -randkey +requires_preauth -maxlife "{lifetime_s} seconds" {principal}')
        return self.new_key(principal)

    def new_key(self, principal):
        """Replaces a principal's key, and adds the new one to its keytab."""
        keytab = self.folder / f"{principal.replace('/', '_')}.keytab"
        self.admin(f"ktadd -k {keytab} {principal}")
        return keytab

    def admin(self, query):
        _run(program("kadmin.local", "krb5-admin-server"), "-p", "admin", "-q", query)

    def kinit(self, principal, keytab, *options):
        _run(program("kinit", "krb5-user"), "-kt", keytab, *options, principal)

    def issued(self, request, principal):
        """Returns how many tickets a client has got with AS_REQ or TGS_REQ."""
        lines = (self.folder / "kdc.log").read_text().splitlines()
        return sum(request in line and "ISSUE" in line and f" {principal}@{self.realm} for " in line for line in lines)

    def _wait_until(self, accepts):
        ends_s = time.monotonic() + PATIENCE_S
        while True:
            with socket.socket() as attempt:
                if (attempt.connect_ex(("127.0.0.1", self.port)) == 0) == accepts:
                    return
            assert time.monotonic() < ends_s, (self.folder / "kdc.log").read_text()
            time.sleep(0.01)


def _run(*command):
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


def accept_kerberos(broker, keytab, lifetime_ms=0):
    """Lets a fake broker take logins as Kafka does; returns the list to which it adds each principal and service."""
    library, contexts, logins = gssapi(), {}, []

    def handshake(request):
        credentials = library.Credentials(usage="accept", store={"keytab": str(keytab)})
        contexts[request.connection] = library.SecurityContext(creds=credentials, usage="accept")
        return {"error_code": ErrorCode.NONE, "mechanisms": ["GSSAPI"]}

    def authenticate(request):
        context, message = contexts[request.connection], bytes(request.body["auth_bytes"])
        response = {"error_code": ErrorCode.NONE, "error_message": None, "auth_bytes": b""}
        try:
            if not context.complete:
                proof = context.step(message)
                assert context.complete, "or it raises the error that `step` has deferred"
                return response | {"auth_bytes": proof}
        except library.exceptions.GSSError:
            return response | {"error_code": ErrorCode.SASL_AUTHENTICATION_FAILED, "error_message": "invalid"}
        if not message:
            return response | {"auth_bytes": context.wrap(b"\x01\x01\0\0", False).message}
        assert context.unwrap(message).message == b"\x01\0\0\0"
        logins.append((str(context.initiator_name), str(context.target_name)))
        return response | {"session_lifetime_ms": lifetime_ms}

    broker.handlers |= {ApiKey.SASL_HANDSHAKE: handshake, ApiKey.SASL_AUTHENTICATE: authenticate}
    return logins
