"""Quarkus's default profile is not applied to another framework's project, and is not guessed for an unknown one's."""

import os
from pathlib import Path

import pytest

from tidegate.config.faults import ConfigError
from tidegate.config.load import from_arguments, load_any, parse_sidecar

MAIN = "application.yml"
PROD = "application-prod.yml"
DEV = "application-dev.yml"
TEST = "application-test.yml"
K8S = "application-k8s.yml"
ENVIRONMENTS = "MICRONAUT_ENVIRONMENTS"
FILES = "MICRONAUT_CONFIG_FILES"
PROPERTIES = "application.properties"
MICRONAUT = "micronaut:\n  application:\n    name: orders\n"
TLS = "kafka:\n  security:\n    protocol: SSL\n"


def kafka(host):
    return f"kafka:\n  bootstrap:\n    servers: {host}\n"


UNKNOWN = {MAIN: kafka("local"), PROD: kafka("prod")}
OF_MICRONAUT = UNKNOWN | {MAIN: MICRONAUT + kafka("local")}
LOCAL = {MAIN: MICRONAUT + kafka("local")}
NO_KAFKA = "logger:\n  level: debug\n"
HELIDON = "mp.messaging.incoming.a.connector=helidon-kafka\n"
PROFILED = "kafka.bootstrap.servers=local\n%prod.kafka.bootstrap.servers=prod\n"


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Saves files, sets the variables among them, and returns the cluster for the first file."""
    monkeypatch.chdir(tmp_path)
    for name in os.environ:
        if name.startswith(("SPRING_", "QUARKUS_", "MICRONAUT_", "MP_", "KUBERNETES_", "KAFKA_", "JAVA_OPTS")):
            monkeypatch.delenv(name)

    def cluster(files, command="", bootstrap=None):
        for name, text in files.items():
            if name.isupper():
                monkeypatch.setenv(name, text)
            else:
                Path(name).parent.mkdir(parents=True, exist_ok=True)
                Path(name).write_text(text)
        return from_arguments(command_config=next(iter(files)), command=command.split(), bootstrap=bootstrap).cluster

    return cluster


def host(cluster):
    (server,) = cluster.bootstrap_servers
    return server.host


@pytest.mark.parametrize(
    ("files", "command", "place", "framework"),
    [
        (OF_MICRONAUT, "", f"{PROD}:3", "Micronaut"),
        (OF_MICRONAUT | {"MICRONAUT_ENVIRONMENTS": "dev"}, "", f"{PROD}:3", "Micronaut"),
        (OF_MICRONAUT | {DEV: kafka("local")}, "", f"{PROD}:3", "Micronaut"),
        (OF_MICRONAUT | {"QUARKUS_PROFILE": "prod"}, "", f"{PROD}:3", "Micronaut"),
        (OF_MICRONAUT | {"SPRING_PROFILES_ACTIVE": "prod"}, "", f"{PROD}:3", "Micronaut"),
        (OF_MICRONAUT | {"MICRONAUT_ENVIRONMENTS": "prod"}, "java -Dmicronaut.environments=a", PROD, "Micronaut"),
        (OF_MICRONAUT | {DEV: kafka("dev"), "MICRONAUT_ENVIRONMENTS": "prod,dev"}, "", f"{DEV}:3", "Micronaut"),
        (UNKNOWN | {"MICRONAUT_ENVIRONMENTS": "dev"}, "", f"{PROD}:3", "Micronaut"),
        (UNKNOWN | {"JAVA_OPTS": "-Dmicronaut.environments=dev"}, "", f"{PROD}:3", "Micronaut"),
        (UNKNOWN, "java -Dmicronaut.environments=dev -jar a.jar", f"{PROD}:3", "Micronaut"),
        (UNKNOWN, "./mvnw mn:run", f"{PROD}:3", "Micronaut"),
        (UNKNOWN | {"bootstrap.yml": MICRONAUT}, "", f"{PROD}:3", "Micronaut"),
        (UNKNOWN | {DEV: MICRONAUT}, "", f"{PROD}:3", "Micronaut"),
        ({MAIN: MICRONAUT, DEV: kafka("dev")}, "", f"{DEV}:3", "Micronaut"),
        ({MAIN: MICRONAUT + kafka("${host}") + "host: a", PROD: "host: b"}, "", f"{PROD}:1", "Micronaut"),
        ({PROPERTIES: "kafka.bootstrap.servers=a", DEV: kafka("b"), ENVIRONMENTS: "dev"}, "", DEV, "Micronaut"),
        (UNKNOWN | {MAIN: "ktor:\n  development: true\n" + kafka("local")}, "", f"{PROD}:3", "Ktor"),
        (
            {
                PROPERTIES: "mp.messaging.incoming.a.connector=helidon-kafka\nkafka.bootstrap.servers=local\n"
                "%prod.kafka.bootstrap.servers=prod"
            },
            "",
            f"{PROPERTIES}:3",
            "Helidon",
        ),
    ],
)
def test_neighbour_with_other_brokers_is_refused(run, files, command, place, framework):
    with pytest.raises(ConfigError, match=f"^{place}.* {framework} .*name that file.*--bootstrap"):
        run(files, command)
    assert host(run(files, command, bootstrap="named")) == "named"


@pytest.mark.parametrize(
    ("name", "text", "variables"),
    [
        ("x.yml", kafka("other"), {"MICRONAUT_CONFIG_FILES": "gone.yml, file:x.yml"}),
        ("application-dev.toml", '[kafka.bootstrap]\nservers = "other"', {"MICRONAUT_ENVIRONMENTS": "dev"}),
        ("application.groovy", 'kafka.bootstrap.servers = "other"', {}),
    ],
)
def test_further_file_with_brokers_is_refused(run, name, text, variables):
    files = {MAIN: MICRONAUT + kafka("local"), name: text} | variables
    with pytest.raises(ConfigError, match=f"^{name}.* Micronaut .*--bootstrap"):
        run(files)
    assert host(run(files, bootstrap="named")) == "named"


def test_neighbour_with_other_login_is_refused(run):
    with pytest.raises(ConfigError, match=f"^{PROD}:3: .*Micronaut.*a plain properties file"):
        run(OF_MICRONAUT | {PROD: TLS}, bootstrap="named")


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({MAIN: MICRONAUT + kafka("local")}, "local"),
        ({MAIN: MICRONAUT + kafka("local"), "application-dev.toml": "a = 1"}, "local"),
        ({MAIN: MICRONAUT + kafka("local"), "x.yml": kafka("local"), "MICRONAUT_CONFIG_FILES": "x.yml"}, "local"),
        (OF_MICRONAUT | {PROD: kafka("local"), DEV: "logger:\n  level: debug\n"}, "local"),
        (OF_MICRONAUT | {"KAFKA_BOOTSTRAP_SERVERS": "named"}, "named"),
        ({"orders.yml": MICRONAUT + kafka("local"), "orders-prod.yml": kafka("prod")}, "local"),
        ({DEV: kafka("dev")} | OF_MICRONAUT, "dev"),
        ({PROD: ""} | OF_MICRONAUT | {DEV: kafka("dev")}, "prod"),
        (OF_MICRONAUT | {DEV: kafka("dev"), "MICRONAUT_ENVIRONMENTS": "k8s, prod"}, "prod"),
        (OF_MICRONAUT | {DEV: kafka("dev"), "MICRONAUT_ENVIRONMENTS": "dev", "QUARKUS_PROFILE": "dev"}, "dev"),
        (UNKNOWN | {MAIN: "quarkus:\n  a: b\n" + kafka("local"), "MICRONAUT_ENVIRONMENTS": "dev"}, "prod"),
        (UNKNOWN | {"QUARKUS_PROFILE": "prod", "MICRONAUT_HOME": "/opt/micronaut"}, "prod"),
        (UNKNOWN | {"QUARKUS_PROFILE": "dev"}, "local"),
        ({PROD: ""} | UNKNOWN, "prod"),
        (UNKNOWN | {PROD: kafka("local")}, "local"),
        ({MAIN: kafka("local"), DEV: kafka("dev")}, "local"),
    ],
)
def test_settled_brokers_need_no_warning(run, files, expected, caplog):
    assert host(run(files)) == expected
    assert caplog.messages == []


@pytest.mark.parametrize(
    ("files", "command", "expected"),
    [
        (OF_MICRONAUT | {K8S: NO_KAFKA, ENVIRONMENTS: "k8s,prod"}, "", "prod"),
        (OF_MICRONAUT | {K8S: NO_KAFKA}, "java -Dmicronaut.environments=prod,k8s", "prod"),
        (OF_MICRONAUT | {DEV: kafka("dev"), ENVIRONMENTS: "dev,prod"}, "", "prod"),
        (LOCAL | {"application-staging.yml": NO_KAFKA, DEV: kafka("dev"), ENVIRONMENTS: "staging"}, "", "local"),
        ({"b.yml": kafka("b"), "a.yml": kafka("a"), FILES: "a.yml,file:b.yml"}, "", "b"),
        ({PROD: ""} | OF_MICRONAUT | {FILES: f"{MAIN},classpath:{PROD}"}, "", "prod"),
        ({PROPERTIES: HELIDON + PROFILED + "mp.config.profile=prod"}, "", "prod"),
        ({PROPERTIES: HELIDON + PROFILED + "mp.config.profile=dev", "MP_CONFIG_PROFILE": "prod"}, "", "prod"),
        ({PROPERTIES: HELIDON + PROFILED}, "java -Dmp.config.profile=prod", "prod"),
        (
            {
                "microprofile-config.properties": HELIDON + "mp.config.profile=prod",
                "microprofile-config-prod.properties": "kafka.bootstrap.servers=prod",
            },
            "",
            "prod",
        ),
    ],
)
def test_own_selection_settles_the_brokers(run, files, command, expected, caplog):
    assert host(run(files, command)) == expected
    assert caplog.messages == []


@pytest.mark.parametrize("bootstrap", [None, "named"])
def test_own_selection_settles_the_login(run, bootstrap):
    files = LOCAL | {PROD: TLS, K8S: NO_KAFKA, ENVIRONMENTS: "k8s,prod"}
    assert run(files, bootstrap=bootstrap).security.protocol == "SSL"


def test_named_brokers_need_no_agreement(run):
    cluster = run(OF_MICRONAUT | {TEST: TLS}, bootstrap="named")
    assert (host(cluster), cluster.security.protocol) == ("named", "PLAINTEXT")


@pytest.mark.parametrize(
    ("files", "command"),
    [
        (OF_MICRONAUT | {K8S: TLS, ENVIRONMENTS: "k8s,prod"}, ""),
        (OF_MICRONAUT | {K8S: "a: [", ENVIRONMENTS: "k8s,prod"}, ""),
        (OF_MICRONAUT | {DEV: kafka("dev"), ENVIRONMENTS: "prod,dev,prod"}, ""),
        (OF_MICRONAUT | {"MP_CONFIG_PROFILE": "prod"}, ""),
        (LOCAL | {TEST: kafka("test"), "application.toml": "kafka.bootstrap.servers = 'a'"}, ""),
        (LOCAL | {"application-test.properties": "kafka.bootstrap.servers=test"}, "./gradlew test"),
        ({PROPERTIES: PROFILED + "micronaut.a=b", K8S: NO_KAFKA, ENVIRONMENTS: "k8s,prod"}, ""),
        ({"b.yml": kafka("b"), "a.yml": kafka("a"), FILES: "b.yml,a.yml"}, ""),
        ({"b.yml": kafka("b"), "a.yml": kafka("a"), MAIN: TLS, FILES: "a.yml,b.yml"}, ""),
        (
            {
                PROPERTIES: HELIDON + PROFILED + "mp.config.profile=prod",
                "application-prod.properties": "kafka.bootstrap.servers=a",
            },
            "",
        ),
        ({"b.yml": kafka("b"), "a.yml": TLS, FILES: "a.yml,b.yml"}, ""),
        ({"b.yml": kafka("b"), "a.yml": kafka("a"), FILES: "a.yml,b.yml"}, "java -Dmicronaut.config.files=a.yml"),
        ({PROPERTIES: HELIDON + PROFILED + "mp.config.profile=prod", "MP_CONFIG_PROFILE": "dev"}, ""),
        ({PROPERTIES: HELIDON + PROFILED, "MP_CONFIG_PROFILE": "prod"}, "java -Dmp.config.profile=dev"),
        ({PROPERTIES: HELIDON + PROFILED, "MP_CONFIG_PROFILE": "k8s,prod"}, ""),
        ({PROPERTIES: HELIDON + PROFILED.replace("prod", "dev")}, "java -Dmp.config.profile=$STAGE"),
    ],
)
def test_selection_that_may_lead_elsewhere_is_refused(run, files, command):
    with pytest.raises(ConfigError, match=r"Micronaut|Helidon"):
        run(files, command)


@pytest.mark.parametrize(
    ("files", "place"),
    [
        (LOCAL | {TEST: kafka("test"), DEV: NO_KAFKA}, TEST),
        (LOCAL | {TEST: TLS}, TEST),
        ({PROPERTIES: "micronaut.server.port=1\nkafka.bootstrap.servers=local", DEV: kafka("dev")}, DEV),
        ({PROPERTIES: HELIDON + PROFILED.replace("prod", "dev")}, f"{PROPERTIES}:3"),
        (LOCAL | {DEV: NO_KAFKA, K8S: kafka("k8s"), ENVIRONMENTS: "dev", "KUBERNETES_SERVICE_HOST": "a"}, K8S),
    ],
)
def test_unselected_neighbour_is_a_warning(run, files, place, caplog):
    cluster = run(files)
    assert (host(cluster), cluster.security.protocol) == ("local", "PLAINTEXT")
    (warning,) = caplog.messages
    assert warning.startswith(f"{place}: would change the brokers or the login")


def test_broken_neighbour_is_a_warning(run, caplog):
    assert host(run({MAIN: MICRONAUT + kafka("local"), DEV: "a: ["})) == "local"
    (warning,) = caplog.messages
    assert warning.startswith(f"{DEV}:1: not YAML")


PROD_PROPERTIES = "application-prod.properties"
PROD_LOGIN = """kafka.security.protocol=SASL_PLAINTEXT
kafka.sasl.mechanism=PLAIN
kafka.sasl.jaas.config=a.PlainLoginModule required username="prod" password="hunter2";
"""
TEST_BROKERS = {PROPERTIES: "kafka.bootstrap.servers=local\n"}
GUESSED_BROKERS = [
    UNKNOWN,
    UNKNOWN | {"MICRONAUT_HOME": "/opt/micronaut"},
    {MAIN: kafka("${host}") + "host: local", PROD: "host: prod"},
    {MAIN: NO_KAFKA, PROD: kafka("prod")},
    TEST_BROKERS | {PROD_PROPERTIES: "kafka.bootstrap.servers=prod"},
]
GUESSED_LOGINS = [
    UNKNOWN | {PROD: TLS},
    TEST_BROKERS | {PROD_PROPERTIES: f"kafka.bootstrap.servers=prod\n{PROD_LOGIN}"},
    {PROPERTIES: f"kafka.bootstrap.servers=local\n{PROD_LOGIN}", PROD_PROPERTIES: "kafka.security.protocol="},
    {PROPERTIES: f"kafka.bootstrap.servers=local\n{PROD_LOGIN}", PROD_PROPERTIES: PROD_LOGIN.replace("prod", "root")},
]


@pytest.mark.parametrize("files", GUESSED_BROKERS)
def test_guessed_brokers_are_refused_where_they_are_used(run, files, caplog, monkeypatch):
    main, prod, *_ = files
    assert host(run(files, bootstrap="named")) == "named"
    assert caplog.messages == []
    refusal = f"^{prod}: changes the brokers of {main}, .*QUARKUS_PROFILE=prod.*QUARKUS_PROFILE=none.*--bootstrap"
    with pytest.raises(ConfigError, match=refusal):
        run(files)
    with pytest.raises(ConfigError, match=refusal):
        load_any(main)
    of_chart = f"cluster: {{bootstrap_servers: named, command_config: {main}}}"
    assert host(parse_sidecar(of_chart, "f").cluster) == "named"
    monkeypatch.setenv("TIDEGATE_PREFER_FILE_BROKERS", "true")
    with pytest.raises(ConfigError, match=refusal):
        parse_sidecar(of_chart, "f")


@pytest.mark.parametrize("bootstrap", [None, "local"])
@pytest.mark.parametrize("files", GUESSED_LOGINS)
def test_guessed_login_is_refused(run, files, bootstrap):
    with pytest.raises(ConfigError, match=r"^application-prod\.\w+: changes the login") as caught:
        run(files, bootstrap=bootstrap)
    assert "--bootstrap" not in str(caught.value)
    assert "hunter2" not in str(caught.value)


def test_main_file_that_needs_the_guessed_profile_is_refused(run):
    with pytest.raises(ConfigError, match=f"^{PROD}: changes the brokers or the login"):
        run({MAIN: kafka("${host}"), PROD: "host: prod"})


def test_each_way_out_of_a_guess_works(run):
    files = GUESSED_LOGINS[1]
    for chosen, expected in (
        (dict(reversed(files.items())), ("prod", "prod")),
        (files | {"QUARKUS_PROFILE": "prod"}, ("prod", "prod")),
        (files | {"QUARKUS_PROFILE": "none"}, ("local", None)),
    ):
        cluster = run(chosen)
        assert (host(cluster), cluster.security.sasl.username) == expected


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        (UNKNOWN | {MAIN: f"quarkus:\n  http.port: 1\n{kafka('local')}"}, "prod"),
        (UNKNOWN | {PROD: NO_KAFKA}, "local"),
        (UNKNOWN | {PROD: kafka("local") + "  security.protocol: plaintext"}, "local"),
        ({MAIN: kafka("local"), DEV: kafka("dev")}, "local"),
    ],
)
def test_profile_that_is_no_guess_or_changes_nothing_is_accepted(run, files, expected, caplog):
    assert host(run(files)) == expected
    assert caplog.messages == []


PROJECT = {f"src/main/resources/{name}": text for name, text in GUESSED_LOGINS[1].items()}
MAVEN_PLUGIN = "<plugin>\n  <artifactId>quarkus-maven-plugin</artifactId>\n</plugin>"
PLUGINS = f"<plugins>{MAVEN_PLUGIN}</plugins>"


def pom(content):
    return {"pom.xml": f'<project xmlns="http://maven.apache.org/POM/4.0.0">{content}</project>'}


@pytest.mark.parametrize(
    "build_file",
    [
        pom(f"<!-- orders --><build>{PLUGINS}</build>"),
        {"pom.xml": f"<project><build>{PLUGINS}</build></project>"},
        {"build.gradle.kts": "plugins { alias(libs.plugins.quarkus) }"},
        {"build.gradle": "plugins {\r\n    id 'java' // orders\r\n    id 'io.quarkus'\r\n}\r\n"},
        {"build.gradle.kts": 'plugins { id("io.quarkus") version "3.27.0" }'},
    ],
)
def test_project_that_is_built_with_quarkus_keeps_prod(run, build_file, caplog):
    cluster = run(PROJECT | build_file)
    assert (host(cluster), cluster.security.sasl.username) == ("prod", "prod")
    assert caplog.messages == []


@pytest.mark.parametrize(
    "files",
    [
        PROJECT,
        PROJECT | pom(f"<dependencies>{MAVEN_PLUGIN.replace('plugin>', 'dependency>')}</dependencies>"),
        PROJECT | pom(f"<build><!--{PLUGINS}--></build>"),
        PROJECT | pom(f"<build><pluginManagement>{PLUGINS}</pluginManagement></build>"),
        PROJECT | pom(f"<profiles><profile><build>{PLUGINS}</build></profile></profiles>"),
        PROJECT | pom(f"<build>{PLUGINS}</build>".replace("\n<", "<configuration><skip>true</skip></configuration><")),
        PROJECT | pom(f"<build>{PLUGINS}"),
        PROJECT | {"pom.xml": '<?xml version="1.0" encoding="unheard-of"?><project/>'},
        PROJECT | pom(f"<build>{PLUGINS}</build>") | {"build.gradle": "plugins { id 'org.springframework.boot' }"},
        PROJECT | {"build.gradle.kts": 'plugins {\n  id("io.quarkus")\n    .apply(false)\n}'},
        PROJECT | {"build.gradle": "plugins {\n  // id 'io.quarkus'\n  /*\n  id 'io.quarkus'\n  */\n}"},
        PROJECT | {"build.gradle": "plugins {\n  id 'io.quarkus' version '3.27.0' apply false\n}"},
        {f"jobs/of/{name}": text for name, text in GUESSED_LOGINS[1].items()} | pom(f"<build>{PLUGINS}</build>"),
    ],
)
def test_build_file_that_proves_nothing_leaves_the_profile_a_guess(run, files):
    with pytest.raises(ConfigError, match="changes the login"):
        run(files)
