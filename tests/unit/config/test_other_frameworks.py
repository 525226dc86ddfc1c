"""No profile is used that nobody has named, whichever framework a project has."""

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
        if name.startswith(
            ("SPRING_", "QUARKUS_", "MICRONAUT_", "MP_", "HELIDON_", "KUBERNETES_", "KAFKA_", "JAVA_OPTS")
        ):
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
        (OF_MICRONAUT | {ENVIRONMENTS: "prod"}, "java -Dmicronaut.environments=a", PROD, "Micronaut"),
        (LOCAL | {DEV: kafka("dev")}, "java -Dmicronaut.environments=dev", DEV, "Micronaut"),
        (LOCAL | {DEV: kafka("dev")}, "java -Dmicronaut.environments=$STAGE", DEV, "Micronaut"),
        (UNKNOWN | {ENVIRONMENTS: "dev"}, "", PROD, "Micronaut"),
        (UNKNOWN | {"JAVA_OPTS": "-Dmicronaut.environments=dev"}, "", PROD, "Micronaut"),
        (UNKNOWN, "java -Dmicronaut.environments=dev -jar a.jar", PROD, "Micronaut"),
        (UNKNOWN, "./mvnw mn:run", PROD, "Micronaut"),
        ({PROPERTIES: "kafka.bootstrap.servers=a", DEV: kafka("b"), ENVIRONMENTS: "dev"}, "", DEV, "Micronaut"),
        (UNKNOWN | {MAIN: "ktor:\n  development: true\n" + kafka("local")}, "", PROD, "Ktor"),
    ],
)
def test_neighbour_with_other_brokers_is_refused(run, files, command, place, framework):
    with pytest.raises(ConfigError, match=f"^{place}.* {framework} .*name that file.*--bootstrap"):
        run(files, command)
    assert run({place: ""} | files, command).bootstrap_servers[0].host in files[place]
    assert host(run(files, command, bootstrap="named")) == "named"


@pytest.mark.parametrize(
    ("name", "text", "variables"),
    [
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
    with pytest.raises(ConfigError, match=f"^{PROD}: .*Micronaut.*a plain properties file"):
        run(UNKNOWN | {PROD: TLS}, "./mvnw mn:run", bootstrap="named")


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        (OF_MICRONAUT, "local"),
        (OF_MICRONAUT | {PROD: TLS}, "local"),
        (OF_MICRONAUT | {ENVIRONMENTS: "dev"}, "local"),
        (OF_MICRONAUT | {DEV: kafka("dev"), ENVIRONMENTS: "dev"}, "dev"),
        (OF_MICRONAUT | {DEV: kafka("dev"), ENVIRONMENTS: "prod,dev"}, "dev"),
        (OF_MICRONAUT | {DEV: kafka("dev"), ENVIRONMENTS: "dev", "JAVA_OPTS": "-Dmicronaut.environments=dev"}, "dev"),
        (OF_MICRONAUT | {"QUARKUS_PROFILE": "prod"}, "local"),
        (OF_MICRONAUT | {"SPRING_PROFILES_ACTIVE": "prod"}, "local"),
        (OF_MICRONAUT | {"MP_CONFIG_PROFILE": "prod"}, "local"),
        (UNKNOWN | {"bootstrap.yml": MICRONAUT}, "local"),
        (UNKNOWN | {DEV: MICRONAUT}, "local"),
        ({MAIN: MICRONAUT + kafka("${host}") + "host: a", PROD: "host: b"}, "a"),
        ({PROPERTIES: PROFILED + "micronaut.a=b", ENVIRONMENTS: "prod"}, "local"),
        (LOCAL | {"x.yml": kafka("other"), FILES: "gone.yml, file:x.yml"}, "other"),
    ],
)
def test_file_with_micronauts_keys_is_read_as_by_micronaut(run, files, expected):
    cluster = run(files)
    assert (host(cluster), cluster.security.protocol) == (expected, "PLAINTEXT")


@pytest.mark.parametrize("first", [MAIN, PROD])
def test_micronaut_combines_its_environments(run, first):
    cluster = run({first: ""} | OF_MICRONAUT | {K8S: TLS, ENVIRONMENTS: "k8s,prod"})
    assert (host(cluster), cluster.security.protocol) == ("prod", "SSL")


@pytest.mark.parametrize("other", [DEV, PROD])
@pytest.mark.parametrize("login", ["", "  security.protocol: SSL\n"])
def test_check_and_the_chart_find_the_brokers_that_wait_uses(run, other, login, monkeypatch):
    used = run({MAIN: LOCAL[MAIN] + login, other: kafka("other")})
    monkeypatch.setenv("TIDEGATE_PREFER_FILE_BROKERS", "true")
    of_chart = parse_sidecar(f"cluster: {{bootstrap_servers: default, command_config: {MAIN}}}", "f").cluster
    assert [host(each) for each in (used, load_any(MAIN), of_chart)] == ["local"] * 3


def test_login_without_brokers_passes_the_check(run):
    run({MAIN: MICRONAUT + TLS, DEV: kafka("dev")}, bootstrap="named")
    cluster = load_any(MAIN)
    assert (cluster.bootstrap_servers, cluster.security.protocol) == ((), "SSL")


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
        (
            UNKNOWN | {MAIN: "quarkus:\n  a: b\n" + kafka("local"), ENVIRONMENTS: "dev", "QUARKUS_PROFILE": "prod"},
            "prod",
        ),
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
        (UNKNOWN | {K8S: TLS, ENVIRONMENTS: "k8s,prod"}, ""),
        (UNKNOWN | {K8S: "a: [", ENVIRONMENTS: "k8s,prod"}, ""),
        (UNKNOWN | {DEV: kafka("dev"), ENVIRONMENTS: "prod,dev,prod"}, ""),
        ({PROPERTIES: HELIDON + PROFILED}, ""),
        (LOCAL | {TEST: kafka("test"), "application.toml": "kafka.bootstrap.servers = 'a'"}, ""),
        (LOCAL | {"application-test.properties": "kafka.bootstrap.servers=test"}, "./gradlew test"),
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
        (OF_MICRONAUT, PROD),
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
    assert warning.startswith(f"{DEV}: may change the brokers or the login")


PROD_PROPERTIES = "application-prod.properties"
PROD_LOGIN = """kafka.security.protocol=SASL_PLAINTEXT
kafka.sasl.mechanism=PLAIN
kafka.sasl.jaas.config=a.PlainLoginModule required username="prod" password="hunter2";
"""
TEST_BROKERS = {PROPERTIES: "kafka.bootstrap.servers=local\n"}
PROD_BROKERS = "kafka.bootstrap.servers=prod\n"
QUARKUS = "quarkus.http.port=1\n"
WILDFLY = "mp.messaging.connector.smallrye-kafka.bootstrap.servers=local\n"
GUESSED_BROKERS = [
    UNKNOWN,
    UNKNOWN | {"MICRONAUT_HOME": "/opt/micronaut"},
    {MAIN: kafka("${host}") + "host: local", PROD: "host: prod"},
    {MAIN: NO_KAFKA, PROD: kafka("prod")},
    TEST_BROKERS | {PROD_PROPERTIES: "kafka.bootstrap.servers=prod"},
    UNKNOWN | {MAIN: f"quarkus:\n  http.port: 1\n{kafka('local')}"},
    {PROPERTIES: WILDFLY, PROD_PROPERTIES: WILDFLY.replace("local", "prod")},
    {PROPERTIES: "kafka-streams.state-dir=a\nkafka.bootstrap.servers=local", PROD_PROPERTIES: PROD_BROKERS},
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
        ({PROPERTIES: f"{QUARKUS}{PROFILED}quarkus.profile=prod"}, "prod"),
        ({PROPERTIES: f"{PROFILED}mp.config.profile=prod"}, "prod"),
        ({PROPERTIES: f"{QUARKUS}{PROFILED}", "JAVA_OPTS": "-Dquarkus.profile=prod"}, "prod"),
        ({PROPERTIES: f"{QUARKUS}{PROFILED}", "KAFKA_BOOTSTRAP_SERVERS": "named"}, "named"),
        ({PROPERTIES: f"{QUARKUS}kafka.bootstrap.servers=local\n%prod.quarkus.log.level=WARN"}, "local"),
        (UNKNOWN | {PROD: NO_KAFKA}, "local"),
        (UNKNOWN | {PROD: kafka("local") + "  security.protocol: plaintext"}, "local"),
        ({MAIN: kafka("local"), DEV: kafka("dev")}, "local"),
    ],
)
def test_profile_that_is_no_guess_or_changes_nothing_is_accepted(run, files, expected, caplog):
    assert host(run(files)) == expected
    assert caplog.messages == []


@pytest.mark.parametrize(
    ("text", "changed"),
    [
        (PROFILED, "the brokers"),
        (f"{QUARKUS}%prod.{PROD_BROKERS}", "the brokers"),
        (f"{QUARKUS}{PROD_BROKERS}%prod.kafka.security.protocol=SSL", "the login"),
    ],
)
def test_keys_of_prod_need_a_named_profile(run, text, changed):
    files = {PROPERTIES: text, PROD_PROPERTIES: QUARKUS}
    with pytest.raises(ConfigError, match=f"^{PROPERTIES}: has a profile that changes {changed}, .*PROFILE=prod"):
        run(files)
    assert host(run(files | {"QUARKUS_PROFILE": "prod"})) == "prod"


def test_refusal_tells_why_prod_cannot_be_read(run):
    files = {PROPERTIES: PROFILED.replace("=prod", "=${UNSET_BROKERS}")}
    with pytest.raises(ConfigError, match=r"QUARKUS_PROFILE=none.*\n.*:2: .*UNSET_BROKERS"):
        run(files)
    assert host(run(files, bootstrap="named")) == "named"
    assert host(run(files | {"QUARKUS_PROFILE": "none"})) == "local"


@pytest.mark.parametrize("command", ["./mvnw quarkus:dev", "java -Dquarkus.profile=staging -jar a.jar", "./mvnw test"])
def test_profile_of_the_command_is_refused_if_prod_differs(run, command):
    with pytest.raises(ConfigError, match=r"^the command: sets a profile.*QUARKUS_PROFILE"):
        run({PROPERTIES: QUARKUS + PROFILED}, command)


def test_build_file_selects_no_profile(run):
    files = {f"src/main/resources/{name}": text for name, text in GUESSED_LOGINS[1].items()}
    files["pom.xml"] = (
        "<project><properties><quarkus.profile>staging</quarkus.profile></properties><build><plugins>"
        "<plugin><artifactId>quarkus-maven-plugin</artifactId></plugin></plugins></build></project>"
    )
    with pytest.raises(ConfigError, match="changes the login"):
        run(files)


@pytest.mark.parametrize("key", ["kafka-streams.state-dir=a", "mp.messaging.incoming.a.topic=a"])
@pytest.mark.parametrize(
    ("selection", "expected"), [("spring.profiles.active=dev", "dev"), ("spring.application.name=a", "default")]
)
def test_springs_keys_outweigh_those_of_microprofile(run, key, selection, expected):
    files = {PROPERTIES: f"{key}\n{selection}\nkafka.bootstrap.servers=local"}
    files |= {
        f"application-{name}.properties": f"kafka.bootstrap.servers={name}" for name in ("dev", "default", "prod")
    }
    assert host(run(files)) == expected


SPRING = "spring.application.name=a\n"


@pytest.mark.parametrize(
    "files",
    [
        {PROPERTIES: SPRING + QUARKUS + PROFILED},
        {PROPERTIES: SPRING + PROFILED},
        {PROPERTIES: SPRING + QUARKUS + WILDFLY},
        {PROPERTIES: f"{QUARKUS}spring.kafka.bootstrap-servers=a\nkafka.bootstrap.servers=b"},
        {PROPERTIES: SPRING + TEST_BROKERS[PROPERTIES], PROD_PROPERTIES: QUARKUS + PROD_BROKERS},
    ],
)
def test_keys_of_spring_and_quarkus_are_refused_if_the_readings_differ(run, files):
    with pytest.raises(
        ConfigError, match=r"both Spring Boot and Quarkus, which disagree about the brokers.*--bootstrap"
    ):
        run(files)
    assert host(run(files, bootstrap="named")) == "named"


def test_keys_of_spring_and_quarkus_are_accepted_if_the_readings_agree(run):
    cluster = run({PROPERTIES: SPRING + QUARKUS + PROD_BROKERS + PROD_LOGIN})
    assert (host(cluster), cluster.security.sasl.username) == ("prod", "prod")


MICROPROFILE = "META-INF/microprofile-config.properties"
MICROPROFILE_DEV = "META-INF/microprofile-config-dev.properties"


@pytest.mark.parametrize(
    ("main", "text", "profile_file", "variables"),
    [
        (MICROPROFILE, f"{HELIDON}mp.config.profile=dev", MICROPROFILE_DEV, {}),
        (MICROPROFILE, HELIDON, MICROPROFILE_DEV, {"MP_CONFIG_PROFILE": "dev"}),
        (MICROPROFILE, HELIDON, MICROPROFILE_DEV, {"JAVA_OPTS": "-Dmp.config.profile=dev"}),
        (MICROPROFILE, "", MICROPROFILE_DEV, {"HELIDON_CONFIG_PROFILE": "dev"}),
        (MICROPROFILE, "mp.config.profile=dev", MICROPROFILE_DEV, {}),
        (MICROPROFILE, f"{HELIDON}mp.config.profile=dev", "application-dev.properties", {}),
        (PROPERTIES, f"{HELIDON}mp.config.profile=dev", MICROPROFILE_DEV, {}),
    ],
)
def test_file_of_helidons_profile_is_refused_if_it_changes_the_result(run, main, text, profile_file, variables):
    files = {main: TEST_BROKERS[PROPERTIES] + text} | variables
    assert host(run(files | {profile_file: "server.port=1"})) == "local"
    with pytest.raises(ConfigError, match=f"(?m)^{profile_file}:.*--bootstrap"):
        run(files | {profile_file: "kafka.bootstrap.servers=dev"})
    assert host(run(files | {profile_file: "kafka.bootstrap.servers=dev"}, bootstrap="named")) == "named"
    with pytest.raises(ConfigError, match=f"(?m)^{profile_file}:.*a plain properties file") as caught:
        run(files | {profile_file: PROD_LOGIN}, bootstrap="named")
    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize("profile", ["dev", "prod"])
def test_profile_in_the_file_of_microprofile_is_not_ignored(run, profile):
    files = {MAIN: kafka("local"), f"application-{profile}.yml": kafka(profile)}
    files[MICROPROFILE] = f"mp.config.profile={profile}"
    with pytest.raises(ConfigError, match=f"^application-{profile}.yml: .*set QUARKUS_PROFILE={profile} "):
        run(files)
    assert host(run(files | {"QUARKUS_PROFILE": profile})) == profile


SPRING_KEY = "spring:\n  datasource:\n    url: x\n"
SOURCES = {MAIN: kafka("prod"), "config-profile-dev.yaml": "sources: []\n"}


@pytest.mark.parametrize(
    ("files", "command", "words"),
    [
        ({MAIN: kafka("prod"), DEV: kafka("dev")}, "java -Dconfig.profile=dev", DEV),
        ({MAIN: kafka("prod"), DEV: kafka("dev"), "JAVA_OPTS": "-Dconfig.profile=dev"}, "", DEV),
        ({MAIN: MICRONAUT + SPRING_KEY + kafka("prod"), DEV: kafka("dev"), ENVIRONMENTS: "dev"}, "", "and Micronaut"),
        (SOURCES | {"HELIDON_CONFIG_PROFILE": "dev"}, "", "config-profile-dev.yaml"),
        (SOURCES, "java -Dconfig.profile=dev", "config-profile-dev.yaml"),
    ],
)
def test_main_file_is_not_used_in_place_of_a_selected_profile(run, files, command, words):
    with pytest.raises(ConfigError, match=words):
        run(files, command)
    assert host(run(files, command, bootstrap="named")) == "named"


@pytest.mark.parametrize("files", [SOURCES, {MAIN: MICRONAUT + SPRING_KEY + kafka("prod"), DEV: kafka("dev")}])
def test_main_file_is_used_if_no_profile_is_selected(run, files):
    assert host(run(files)) == "prod"
