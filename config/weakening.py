"""Finds the settings that are less secure in a new configuration of the sidecar than in the old configuration.

A truncated YAML or properties file is often still valid, and most of the missing keys then have less secure defaults.
Only the keys' values are compared, not the contents of the files that they refer to, such as certificates.
"""

from collections.abc import Iterator
from pathlib import Path

from tidegate.config.files import DefaultTrustStore
from tidegate.config.rules import is_tls
from tidegate.config.sidecar import Cluster, ClusterSecurity, Listener, Section, SecurityProtocol, SidecarConfig, Ssl


def weakenings(old: SidecarConfig, new: SidecarConfig) -> Iterator[str]:
    """Yields a message for each key that has become less secure, such as `admin.token_file is off`."""
    yield from _of_cluster(old.cluster, new.cluster)
    yield from _of_cluster_security(old.cluster.security, new.cluster.security)
    by_name = {listener.name: listener for listener in old.listeners}
    for index, listener in enumerate(new.listeners):
        former = by_name.get(listener.name) or old.listeners[min(index, len(old.listeners) - 1)]
        yield from _of_listener(f"listeners[{index}]", former, listener)
    yield from _turned_off("admin", old.admin, new.admin, "token_file")
    if new.admin.allow_remote_without_token and not old.admin.allow_remote_without_token:
        yield "admin.allow_remote_without_token is on"
    yield from _turned_off("logging", old.logging, new.logging, "audit_file")


def _of_cluster(old: Cluster, new: Cluster) -> Iterator[str]:
    yield from _turned_off("cluster", old, new, "allowed_hosts")
    if "*" in new.allowed_hosts and "*" not in old.allowed_hosts:
        yield "cluster.allowed_hosts allows all hosts"


def _of_cluster_security(old: ClusterSecurity, new: ClusterSecurity) -> Iterator[str]:
    yield from _of_protocol("cluster.security", old.protocol, new.protocol)
    yield from _of_ssl("cluster.security.ssl", old.ssl, new.ssl)
    path = "cluster.security.sasl"
    former = old.sasl
    sasl = new.sasl
    if sasl.mechanism == "PLAIN" and former.mechanism not in (None, "PLAIN"):
        yield f"{path}.mechanism is PLAIN instead of {former.mechanism}"
    if former.token_endpoint and sasl.token_endpoint:
        yield from _turned_off(path, former, sasl, "token_endpoint_ca_file", "token_endpoint_verify_hostname")
        if former.token_endpoint.lower().startswith("https:") and sasl.token_endpoint.lower().startswith("http:"):
            yield f"{path}.token_endpoint has no TLS"


def _of_listener(path: str, old: Listener, new: Listener) -> Iterator[str]:
    yield from _lowered(path, old, new, "identity", ("sidecar", "client"))
    path += ".security"
    yield from _of_protocol(path, old.security.protocol, new.security.protocol)
    yield from _lowered(path, old.security, new.security, "client_auth", ("none", "optional", "required"))
    yield from _turned_off(path, old.security, new.security, "allowed_clients")
    yield from _of_ssl(f"{path}.ssl", old.security.ssl, new.security.ssl)


def _of_protocol(path: str, old: SecurityProtocol, new: SecurityProtocol) -> Iterator[str]:
    if is_tls(old) and not is_tls(new):
        yield f"{path}.protocol is {new} instead of {old}"


def _of_ssl(path: str, old: Ssl, new: Ssl) -> Iterator[str]:
    yield from _turned_off(path, old, new, "ca_file", "crl_file", "cert_file", "verify_hostname", "cipher_suites")
    yield from _lowered(path, old, new, "min_version", ("TLSv1.2", "TLSv1.3"))


def _turned_off(path: str, old: Section, new: Section, *keys: str) -> Iterator[str]:
    for key in keys:
        before, after = getattr(old, key), getattr(new, key)
        if _strength(after) < _strength(before):
            yield f"{path}.{key} is off"
        elif isinstance(before, Path) and after in before.parents:
            # A half-written file can end in the middle of a path. If `/etc/ssl/certs/own.pem` is cut to
            # `/etc/ssl/certs`, the sidecar would trust all the system's CAs.
            yield f"{path}.{key} is a parent folder of the former path"


def _strength(value: object) -> int:
    """Returns 0 for a setting that is off, and 2 for a setting that is on. A `DefaultTrustStore` lies between them."""
    return 1 if isinstance(value, DefaultTrustStore) else 2 if value else 0


def _lowered(path: str, old: Section, new: Section, key: str, weakest_first: tuple[str, ...]) -> Iterator[str]:
    before = getattr(old, key)
    after = getattr(new, key)
    if weakest_first.index(after) < weakest_first.index(before):
        yield f"{path}.{key} is {after} instead of {before}"
