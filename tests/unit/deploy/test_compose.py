"""The compose file is consistent with the mounted configurations, the image and the commands."""

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any, cast

import pytest
import yaml
from click.testing import CliRunner

from tidegate.cli.group import tidegate
from tidegate.config.load import load_backend, load_sidecar
from tidegate.config.sidecar import SidecarConfig
from tidegate.sidecar.net.clients.drain import CLOSE_TIMEOUT_S, RESPONSES_TIMEOUT_S

DEPLOY = Path(__file__).parents[3] / "deploy"
COMPOSE = DEPLOY.parent / "compose.yaml"
BUILDERS = {"tidegate-image", "application-image"}
DEFAULT = {*BUILDERS, "application", "backend", "sidecar", "prometheus", "grafana"}
KAFKA = {"application-kafka", "sidecar-kafka", "kafka-1", "kafka-2", "kafka-3"}
OURS = ("backend", "sidecar", "sidecar-kafka")
SIDECARS = ("sidecar", "sidecar-kafka")
SHUTDOWN_MS = 1000 * (RESPONSES_TIMEOUT_S + CLOSE_TIMEOUT_S)
"""The maximum duration of a shutdown after the drain timeout."""


@pytest.fixture(scope="module")
def services() -> dict[str, dict[str, Any]]:
    return cast(dict[str, dict[str, Any]], yaml.safe_load(COMPOSE.read_text())["services"])


def mounts(service: dict[str, Any]) -> dict[str, Path]:
    """Returns the files that a service mounts, by their path in the container."""
    found = {}
    for volume in service["volumes"]:
        source, target, mode = volume.split(":")
        if source == "backend-data":
            continue
        assert mode == "ro"
        place = COMPOSE.parent / source
        assert place.exists()
        found |= {f"{target}/{file.relative_to(place)}": file for file in place.rglob("*") if file.is_file()}
        if place.is_file():
            found[target] = place
    return found


def mounted(service: dict[str, Any]) -> Path:
    """Returns the configuration file that the command of a service names."""
    named = {word.rpartition("=")[2] for word in service["command"]}
    (file,) = (file for target, file in mounts(service).items() if target in named)
    return file


def published(service: dict[str, Any]) -> dict[int, int]:
    """Returns the host's ports by the container's ports."""
    found: dict[int, int] = {}
    for mapping in service["ports"]:
        host, outside, inside = mapping.split(":")
        assert host == "127.0.0.1", "published on the loopback interface only"
        found.update(zip(ports(inside), ports(outside), strict=True))
    return found


def ports(text: str) -> range:
    first, _, last = text.partition("-")
    return range(int(first), int(last or first) + 1)


def test_services_of_each_profile(services: dict[str, dict[str, Any]]) -> None:
    assert {name for name, service in services.items() if "profiles" not in service} == DEFAULT
    assert {name for name, service in services.items() if service.get("profiles") == ["kafka"]} == KAFKA


@pytest.mark.parametrize("name", OURS)
def test_mounted_configurations_are_valid(services: dict[str, dict[str, Any]], name: str) -> None:
    result = CliRunner().invoke(tidegate, ["check", str(mounted(services[name]))])
    assert (result.exit_code, result.stderr) == (0, "")


@pytest.mark.parametrize("name", OURS)
def test_commands_and_options_exist(services: dict[str, dict[str, Any]], name: str) -> None:
    command, option, _ = services[name]["command"]
    assert command == ("backend" if name == "backend" else "run")
    result = CliRunner().invoke(tidegate, [command, "--help"])
    assert result.exit_code == 0
    assert f"{option} FILE" in result.stdout


def test_one_of_three_brokers_lags(
    services: dict[str, dict[str, Any]],
) -> None:
    nodes = load_backend(mounted(services["backend"])).nodes
    assert [len([node for node in nodes if role in node.roles]) for role in ("controller", "broker")] == [3, 3]
    assert [node.id for node in nodes if node.replay_delay_ms] == [3]


@pytest.mark.parametrize("name", SIDECARS)
def test_clients_on_the_host_reach_the_advertised_addresses(services: dict[str, dict[str, Any]], name: str) -> None:
    config = load_sidecar(mounted(services[name]))
    host, containers = config.listeners
    outside = published(services[name])
    assert host.advertised_host == "127.0.0.1"
    advertised = range(host.node_ports.first, host.node_ports.last + 1)
    assert {port: outside[port] for port in (host.bind.port, *advertised)} == {
        port: port for port in (host.bind.port, *advertised)
    }
    assert containers.advertised_host == name
    assert containers.bind.port not in outside
    assert set(outside) == {host.bind.port, *advertised, config.admin.bind.port}


def test_published_ports_are_unique(services: dict[str, dict[str, Any]]) -> None:
    taken = [port for service in services.values() if "ports" in service for port in published(service).values()]
    assert len(taken) == len(set(taken))


def test_bootstrap_servers_are_services(services: dict[str, dict[str, Any]]) -> None:
    backend = load_backend(mounted(services["backend"]))
    there = {(node.advertised_host, node.listen.port) for node in backend.nodes if node.listen is not None}
    assert (
        bootstrap_servers(load_sidecar(mounted(services["sidecar"])))
        == there
        == {("backend", port) for _, port in there}
    )
    kafka = bootstrap_servers(load_sidecar(mounted(services["sidecar-kafka"])))
    advertised = {services[f"kafka-{n}"]["environment"]["KAFKA_ADVERTISED_LISTENERS"] for n in (1, 2, 3)}
    assert {f"PLAINTEXT://{host}:{port}" for host, port in kafka} == advertised


def bootstrap_servers(config: SidecarConfig) -> set[tuple[str, int]]:
    return {(server.host, server.port) for server in config.cluster.bootstrap_servers}


def test_stop_grace_period_covers_the_drain(services: dict[str, dict[str, Any]]) -> None:
    for name in SIDECARS:
        grace = re.fullmatch(r"(\d+)s", services[name]["stop_grace_period"])
        assert grace is not None
        assert load_sidecar(mounted(services[name])).limits.drain_timeout_ms + SHUTDOWN_MS < 1000 * int(grace[1])


def test_every_service_has_a_health_check(services: dict[str, dict[str, Any]]) -> None:
    """Tidegate's own services use the health check of the image."""
    dockerfile = (DEPLOY / "Dockerfile").read_text()
    assert "\nHEALTHCHECK " in dockerfile
    for name, service in services.items():
        assert ("healthcheck" in service) == (name not in {*OURS, *BUILDERS} and not name.startswith("application"))
    found = re.search(r"TIDEGATE_HEALTH_URL=http://127\.0\.0\.1:(\d+)/readyz", dockerfile)
    assert found is not None
    for name in OURS:
        load = load_backend if name == "backend" else load_sidecar
        bind = load(mounted(services[name])).admin.bind
        assert bind is not None
        assert bind.port == int(found[1])


def test_health_checks_are_as_patient_as_the_images(services: dict[str, dict[str, Any]]) -> None:
    (instruction,) = re.findall(r"^HEALTHCHECK (.*) CMD ", (DEPLOY / "Dockerfile").read_text(), re.MULTILINE)
    patience = dict(option[2:].replace("-", "_").split("=") for option in instruction.split())
    for check in (service["healthcheck"] for service in services.values() if "healthcheck" in service):
        assert {key: str(value) for key, value in check.items() if key != "test"} == patience


def test_podman_leaves_the_health_checks_whole(services: dict[str, dict[str, Any]]) -> None:
    """Podman splits their arguments at spaces: https://github.com/containers/podman/issues/26519."""
    for check in (service["healthcheck"] for service in services.values() if "healthcheck" in service):
        assert not any(" " in argument for argument in check["test"])


def test_dependencies_have_health_checks(services: dict[str, dict[str, Any]]) -> None:
    waits = {name: service["depends_on"] for name, service in services.items() if "depends_on" in service}
    assert waits.keys() == {*OURS, "application", "prometheus", "grafana", "application-kafka"}
    for conditions in waits.values():
        assert conditions.keys() <= services.keys()
        assert all(conditions[name] == {"condition": "service_healthy"} for name in conditions.keys() - BUILDERS)


def test_one_service_builds_each_image_for_all_that_run_it(services: dict[str, dict[str, Any]]) -> None:
    """Two builds of one tag collide, and `up --build SERVICE` builds only that service and its dependencies."""
    builders = {service["image"]: name for name, service in services.items() if "build" in service}
    assert sorted(builders.values()) == sorted(name for name, service in services.items() if "build" in service)
    users = {name: service for name, service in services.items() if service["image"] in builders}
    assert users.keys() == {*BUILDERS, *OURS, "application", "application-kafka"}
    for name, service in users.items():
        if name in BUILDERS:
            assert service["scale"] == 0
        else:
            assert builders[service["image"]] in service["depends_on"]
            assert service["pull_policy"] == "never"


def test_what_is_reloaded_is_mounted_with_its_folder(services: dict[str, dict[str, Any]]) -> None:
    """The mount of a single file stays with the old one when that is replaced. Grafana reads these at its start."""
    volumes = [volume.split(":") for service in services.values() for volume in service.get("volumes", ())]
    alone = [target for source, target, _ in volumes if (COMPOSE.parent / source).is_file()]
    assert all(target.startswith("/etc/grafana/provisioning/") for target in alone)


def test_backend_keeps_its_data(services):
    data_dir = load_backend(mounted(services["backend"])).data_dir
    assert f"backend-data:{data_dir}:rw" in services["backend"]["volumes"]
    assert "backend-data" in yaml.safe_load(COMPOSE.read_text())["volumes"]


def test_prometheus_scrapes_the_backend_and_every_sidecar(
    services: dict[str, dict[str, Any]],
) -> None:
    jobs = yaml.safe_load(mounted(services["prometheus"]).read_text())["scrape_configs"]
    targets = {target for job in jobs for config in job.get("static_configs", ()) for target in config["targets"]}
    assert targets == {f"{name}:9464" for name in OURS}
    assert not any(key.endswith("_sd_configs") for job in jobs for key in job), "discovery logs each absent service"


def test_prometheus_writes_to_a_public_folder(services):
    """runc before 1.1.8 gives a tmpfs the mode of the image's folder, and Podman refuses the option `uid`."""
    prometheus = services["prometheus"]
    options = dict(option.split("=") for option in prometheus["command"])
    public = "/tmp"  # noqa: S108 - the container's own
    assert Path(options["--storage.tsdb.path"]).parent == Path(public)
    assert f"{public}:mode=1777" in prometheus["tmpfs"]


@pytest.mark.parametrize("dockerfile", ["Dockerfile", "application/Dockerfile"])
def test_copied_scripts_are_readable_with_any_umask(dockerfile):
    last_stage = (DEPLOY / dockerfile).read_text().rpartition("\nFROM ")[2]
    (name,) = re.findall(r"^COPY (?:\S+/)?(\w+\.py) ", last_stage, re.MULTILINE)
    (script,) = re.findall(rf'"(/\S+/{name})"', last_stage)
    assert f"\nRUN chmod a+r {script}\n" in last_stage.partition("USER ")[0]


def test_prometheus_has_the_rules_and_grafana_the_board(services: dict[str, dict[str, Any]]) -> None:
    (rules,) = yaml.safe_load(mounted(services["prometheus"]).read_text())["rule_files"]
    assert mounts(services["prometheus"])[f"/etc/prometheus/{rules}"] == DEPLOY / "monitoring/rules.yaml"
    files = mounts(services["grafana"])
    (provider,) = yaml.safe_load(files["/etc/grafana/provisioning/dashboards/tidegate.yaml"].read_text())["providers"]
    boards = [file for at, file in files.items() if at.startswith(provider["options"]["path"]) and at.endswith(".json")]
    assert boards == [DEPLOY / "monitoring/dashboard.json"]
    (source,) = yaml.safe_load(files["/etc/grafana/provisioning/datasources/tidegate.yaml"].read_text())["datasources"]
    assert source["url"] == "http://prometheus:9090"


def test_applications_connect_to_their_sidecar(services: dict[str, dict[str, Any]]) -> None:
    for name, sidecar in (("application", "sidecar"), ("application-kafka", "sidecar-kafka")):
        _, containers = load_sidecar(mounted(services[sidecar])).listeners
        assert str(containers.advertised) in services[name]["environment"]["KAFKA_BOOTSTRAP_SERVERS"]
    pinned = (DEPLOY / "application/requirements.txt").read_text().partition("\n")[2]
    assert pinned in (DEPLOY.parent / "requirements/dev.lock").read_text()


def test_kafka_nodes_form_one_quorum(services: dict[str, dict[str, Any]]) -> None:
    nodes = [services[name]["environment"] for name in ("kafka-1", "kafka-2", "kafka-3")]
    assert [node["KAFKA_NODE_ID"] for node in nodes] == [1, 2, 3]
    (voters,) = {node["KAFKA_CONTROLLER_QUORUM_VOTERS"] for node in nodes}
    assert voters == ",".join(f"{n}@kafka-{n}:9093" for n in (1, 2, 3))
    assert len({node["CLUSTER_ID"] for node in nodes}) == 1


def compose_commands() -> Iterator[list[str]]:
    """Yields the installed variants of Docker Compose."""
    if shutil.which("docker"):
        version = subprocess.run(["docker", "compose", "version"], capture_output=True, check=False)
        if version.returncode == 0:
            yield ["docker", "compose"]
    if shutil.which("docker-compose"):
        yield ["docker-compose"]


@pytest.mark.skipif(not list(compose_commands()), reason="no Docker Compose here to read the file")
@pytest.mark.parametrize("profile", [(), ("--profile", "kafka")], ids=["default", "kafka"])
def test_docker_compose_accepts_the_file(profile: tuple[str, ...]) -> None:
    for command in compose_commands():
        environment = {**os.environ, "COMPOSE_FILE": str(COMPOSE)}
        result = subprocess.run(
            [*command, *profile, "config"], env=environment, capture_output=True, text=True, timeout=60, check=False
        )
        assert result.returncode == 0, result.stderr
        wanted = DEFAULT | KAFKA if profile else DEFAULT
        assert wanted <= yaml.safe_load(result.stdout)["services"].keys()
