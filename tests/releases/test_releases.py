"""This version opens what each release stored, and offers what the last release offered (docs/reference/upgrading.md).

Each release's folder has its stored data. Only the last release's folder also has `interface.txt` and configurations.
A failure with stored data is mended in the product, never in a release's folder.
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
from tidegate.config.faults import ConfigError
from tidegate.config.load import parse_backend, parse_sidecar

ROOT = HERE.parents[1]
RELEASES = sorted(file.parent.name for file in HERE.glob("*/contents.json"))
BEFORE_TOKENS = "947d2e3"
PARSERS = {"sidecar": parse_sidecar, "backend": parse_backend}


def released():
    files = list(HERE.glob("*/interface.txt"))
    assert len(files) == 1, "keep interface.txt and *.yaml only for the last release"
    return set(files[0].read_text().splitlines())


def broken(before, now):
    """Returns what is no longer offered, and what has become required of those who used it."""
    # Keys are tried one by one, in `refused`.
    lost = {fact for fact in before - now if " requires " not in fact and not fact.startswith("key ")}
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
    faults = broken(released(), Version(ROOT, tmp_path).interface())
    assert not faults, "\n".join(faults)


def test_each_key_takes_the_values_that_it_took():
    keys = sorted(fact for fact in released() if fact.startswith("key "))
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


def test_the_stored_data_of_every_release_is_tested():
    assert len(RELEASES) == 22
    assert sorted(folder.parent.name for folder in HERE.glob("*/data")) == RELEASES


@pytest.mark.parametrize("release", RELEASES)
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
        if release != BEFORE_TOKENS:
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


def test_a_removed_key_or_value_is_noticed():
    assert refused('key sidecar.consistency.level "session"') == []
    assert refused('key sidecar.consistency.removed "session"')
    assert refused('key sidecar.consistency.level "removed"')
