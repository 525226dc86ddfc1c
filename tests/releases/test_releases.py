"""This version accepts what each release wrote, and offers what it offered (docs/reference/upgrading.md).

A failure here is mended in the product, never in a release's folder.
"""

import json
import re
import shutil

import pytest
from confluent_kafka.admin import NewTopic

from tests.releases import declared
from tests.releases.version import HERE, Version, client_of, contents, get, results
from tests.support.kafka.ports import free_ports
from tidegate import ConsistencyContext, wait
from tidegate.cli.run import run
from tidegate.config import retired
from tidegate.config.faults import ConfigError
from tidegate.config.keys import keys_of
from tidegate.config.load import parse_backend, parse_sidecar
from tidegate.config.sidecar import SidecarConfig

ROOT = HERE.parents[1]
RELEASES = sorted(file.parent.name for file in HERE.glob("*/interface.txt"))
PARSERS = {"sidecar": parse_sidecar, "backend": parse_backend}
each_release = pytest.mark.parametrize("release", RELEASES)


def released(release):
    return set((HERE / release / "interface.txt").read_text().splitlines())


def broken(before, now):
    """Returns what is no longer offered, and what has become required of those who used it."""
    # Keys are tried one by one, and `/config` shows those that are in force.
    retired_keys = [key for key in retired.SIDECAR if tuple(key.split(".")) not in keys_of(SidecarConfig)]
    exempt = ("key ", *(f"field sidecar /config .{key}" for key in retired_keys))
    lost = {fact for fact in before - now if " requires " not in fact and not fact.startswith(exempt)}
    demanded = {fact for fact in now - before if " requires " in fact and fact.partition(" requires ")[0] in before}
    return sorted(lost | demanded)


def refused(fact):
    """Returns the faults of one key with one value. Those that more keys would mend do not count."""
    _, path, value = fact.split(" ", 2)
    kind, *names = path.split(".")
    tree = json.loads(value)
    for name in reversed(names):
        tree = [tree] if name == "*" else {name: tree}
    try:
        PARSERS[kind](json.dumps(tree), "", {})
    except ConfigError as error:
        between_keys = re.compile("required|has no effect|must not be above")
        return [f"{fact}: {fault.reason}" for fault in error.faults if not between_keys.match(fault.reason)]
    return []


@pytest.mark.ci
def test_commands_routes_fields_metrics_and_signatures_remain(tmp_path):
    now = Version(ROOT, tmp_path).interface()
    assert len(RELEASES) >= 2
    faults = [f"{release}: {fact}" for release in RELEASES for fact in broken(released(release), now)]
    assert not faults, "\n".join(faults)


@each_release
def test_each_key_takes_the_values_that_it_took(release):
    keys = sorted(fact for fact in released(release) if fact.startswith("key "))
    assert keys
    faults = [fault for fact in keys for fault in refused(fact)]
    assert not faults, "\n".join(faults)


@pytest.mark.parametrize("file", sorted(str(file.relative_to(HERE)) for file in HERE.glob("*/*.yaml")))
def test_configurations_load(file):
    text = (HERE / file).read_text()
    environment = dict.fromkeys(re.findall(r"\$\{(\w+)\}", text), "kafka:9092")
    if "backend" in file:
        assert parse_backend(text, file, environment).nodes
    else:
        assert parse_sidecar(text, file, environment).consistency.level == "session"


@each_release
@pytest.mark.ci
def test_data_directory_state_file_and_token_open_whole(release, tmp_path):
    folder = shutil.copytree(HERE / release, tmp_path / release)
    assert list(folder.glob("data/*/*/*.checkpoint"))
    # The recorded port may be taken here. Without the file, the broker would get the first of these.
    ports, state = free_ports(2), folder / "state.json"
    state.write_text(re.sub(r"\d{4,5}", str(ports[1]), state.read_text()))
    version = Version(ROOT, tmp_path)
    with (
        version.backend(data_dir=folder / "data") as backend,
        version.sidecar(backend, state_file=state, node_ports=ports) as sidecar,
    ):
        assert contents(sidecar) == json.loads((folder / "contents.json").read_text())
        assert [broker["port"] for broker in json.loads(get(sidecar, "/brokers"))] == [ports[1]]
        client = client_of(sidecar)
        results(client.create_topics([NewTopic("after-the-upgrade", 1)]))
        if "route sidecar /token" in released(release):
            token = json.loads((folder / "token.json").read_text())
            context = ConsistencyContext(token["cluster_id"], token["offset"])
            assert ConsistencyContext.parse(token["token"]) == context
            merged = version.output("-m", "tidegate", "token", "--admin", sidecar.admin, token["token"])
            assert ConsistencyContext.parse(merged) > context


def test_a_removed_flag_is_noticed(monkeypatch):
    before = set(declared.facts())
    monkeypatch.setattr(run, "params", [each for each in run.params if "--listen" not in each.opts])
    assert broken(before, set(declared.facts())) == ["command tidegate run takes --listen VALUE"]


def test_an_argument_that_has_become_required_is_noticed(monkeypatch):
    before = set(declared.facts())
    monkeypatch.delitem(wait.__kwdefaults__, "topics")
    assert broken(before, set(declared.facts())) == ["python tidegate:wait requires topics"]


def test_a_removed_key_is_noticed(monkeypatch):
    monkeypatch.delitem(retired.SIDECAR, "consistency.depth")
    with pytest.raises(AssertionError, match=r"consistency\.depth"):
        test_each_key_takes_the_values_that_it_took("947d2e3")
