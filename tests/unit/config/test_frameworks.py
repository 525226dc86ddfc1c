"""The files of applications: the brokers and the login that the application would take, or a refusal with the way out.

The real frameworks judge many more in tests/differential/test_frameworks.py.
"""

import os
import shlex
from pathlib import Path

import pytest

from tidegate.config.clients.properties import read_properties
from tidegate.config.cluster_arguments import load_cluster
from tidegate.config.faults import ConfigError
from tidegate.config.files import Inline
from tidegate.config.frameworks import client_properties
from tidegate.config.load import from_arguments, load_sidecar, parse_sidecar

YML, PROPERTIES = "application.yml", "application.properties"
SERVERS = "spring.kafka.bootstrap-servers"
ACTIVE = "spring.profiles.active=local\n"
ON = "#---\nspring.config.activate.on-profile="
QUARKUS = "quarkus.http.port=1\nkafka.bootstrap.servers="
IN_PROD = {"QUARKUS_PROFILE": "prod"}
CHANNEL = "mp.messaging.incoming.a."
BOOTSTRAP = "bootstrap.servers"
IN_YAML = "kafka: {bootstrap: {servers: "
LOGIN = (
    "{0}security.protocol=SASL_SSL\n{0}sasl.mechanism=PLAIN\n"
    '{0}sasl.jaas.config=a.PlainLoginModule required username="{1}" password="{2}";\n'
)


def yaml(host, before=""):
    return f"spring:\n{before}  kafka:\n    bootstrap-servers: {host}\n"


LOCAL_YAML = "  profiles:\n    active: local\n"


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in os.environ:
        if name.startswith(("SPRING_", "QUARKUS_", "KAFKA_", "JAVA_OPTS")):
            monkeypatch.delenv(name)


@pytest.fixture
def project(monkeypatch):
    """Saves files, sets the variables among them, and returns the first file."""

    def save(files):
        for name, text in files.items():
            if name.isupper():
                monkeypatch.setenv(name, text)
            else:
                Path(name).parent.mkdir(parents=True, exist_ok=True)
                Path(name).write_text(text, "utf-8")
        return next(iter(files))

    return save


@pytest.mark.parametrize(
    "files",
    [
        {"dotted.yml": "spring.kafka:\n  bootstrap-servers: local\n"},
        {"flat.yml": f"{SERVERS}: local\n"},
        {"own.yml": yaml("local") + "security:\n  jwt:\n    expiration: 3600\ncluster:\n  name: a\n"},
        {YML: yaml("prod", LOCAL_YAML), "application-local.yml": yaml("local")},
        {YML: "spring:\n" + LOCAL_YAML, "application-local.properties": f"{SERVERS}=local"},
        {f"src/{YML}": yaml("prod"), "src/application-local.yml": yaml("local"), "SPRING_PROFILES_ACTIVE": "local"},
        {YML: "server:\n  port: 1\n", "application-default.yml": yaml("local")},
        {YML: yaml("prod"), "application-default.yaml": yaml("local")},
        {YML: yaml("prod"), PROPERTIES: f"{SERVERS}=local"},
        {"application-local.yml": yaml("local"), YML: yaml("prod", "  profiles.active: prod\n")},
        {YML: yaml("local", LOCAL_YAML) + "---\n" + yaml("prod", "  config.activate.on-profile: '!local & !test'\n")},
        {YML: f"spring:\n{LOCAL_YAML}---\n" + "---\n".join(yaml(n, f"  profiles: {n}\n") for n in ("local", "prod"))},
        {PROPERTIES: f"{SERVERS}=prod\n{ACTIVE}spring.profiles.group.local=a\n{ON}a\n{SERVERS}=local"},
        {PROPERTIES: f"{SERVERS}=prod\nspring.profiles.include=a\n{ON}a\n{SERVERS}=local"},
        {PROPERTIES: f"{SERVERS}=prod\nspring.profiles.default=a\n{ON}a\n{SERVERS}=local"},
        {PROPERTIES: f"{SERVERS}=prod", "SPRING_KAFKA_BOOTSTRAP_SERVERS": "local"},
        {PROPERTIES: f"{SERVERS}=local\nkafka.bootstrap.servers=prod\nbootstrap.servers=prod"},
        {PROPERTIES: f"{SERVERS}=local\nspring.kafka.admin.bootstrap-servers=prod"},
        {PROPERTIES: f"{SERVERS}=${{app.kafka-host}}\napp.kafkaHost=local"},
        {PROPERTIES: f"{ACTIVE}kafka.bootstrapServers=prod\n{ON}local\nkafka.bootstrapServers=local"},
        {PROPERTIES: f"{ACTIVE}bootstrap.servers=local\n{ON}prod\nbootstrap.servers=prod"},
        {PROPERTIES: "bootstrap.servers=local", "application-prod.properties": "bootstrap.servers=prod"},
        # What is not followed does no harm while it says nothing else about Kafka.
        {PROPERTIES: f"{SERVERS}=local\nspring.profiles.active=@profile@", "application-a.yml": "server.port: 1"},
        {PROPERTIES: f"{SERVERS}=local\nspring.config.import=db.yml,optional:file:gone.yml", "db.yml": yaml("local")},
        {PROPERTIES: f"{SERVERS}=local\n#---\nspring.config.activate.on-cloud-platform=kubernetes\nserver.port=1"},
        {f"config/{YML}": yaml("local"), YML: yaml("prod")},
        {YML: yaml("local"), "SPRING_CONFIG_LOCATION": f"file:./{YML}"},
        {PROPERTIES: f"{QUARKUS}prod", "KAFKA_BOOTSTRAP_SERVERS": "local"},
        {PROPERTIES: f"{QUARKUS}dev", "application-prod.properties": "kafka.bootstrap.servers=local"} | IN_PROD,
        {PROPERTIES: f"{QUARKUS}prod\n%b.kafka.bootstrap.servers=local\nquarkus.config.profile.parent=b"},
        {PROPERTIES: f"{QUARKUS}local\n{CHANNEL}enabled=false\n{CHANNEL}bootstrap.servers=b"},
        {YML: "'%prod':\n  kafka:\n    bootstrap:\n      servers: local\nsecurity:\n  a: b\n"} | IN_PROD,
    ],
)
def test_the_brokers_are_the_applications(project, files, caplog):
    assert [each.host for each in load_cluster(None, project(files)).bootstrap_servers] == ["local"]
    assert caplog.messages == []


@pytest.mark.parametrize(
    ("files", "place"),
    [
        ({PROPERTIES: f"{SERVERS}=a\nspring.config.import=classpath:k.yml", "k.yml": yaml("b")}, f"{PROPERTIES}:2"),
        (
            {PROPERTIES: f"{SERVERS}=${{B:a}}\nspring.config.import=optional:file:.env[.properties]", ".env": "B=b"},
            f"{PROPERTIES}:2",
        ),
        ({PROPERTIES: f"{SERVERS}=${{b:a}}\nspring.config.import=configtree:t/", "t/b": "b"}, f"{PROPERTIES}:2"),
        ({PROPERTIES: f"{SERVERS}=a\nspring.profiles.active=@p@", "application-b.yml": yaml("b")}, f"{PROPERTIES}:2"),
        ({PROPERTIES: f"{SERVERS}=a\nspring.profiles.active=${{NOT_SET}}\n{ON}b\n{SERVERS}=b"}, f"{PROPERTIES}:2"),
        ({PROPERTIES: f"{SERVERS}=a\nspring.kafka.consumer.bootstrap-servers=b"}, f"{PROPERTIES}:2"),
        ({PROPERTIES: f"{SERVERS}=a\nspring.kafka.properties.bootstrap.servers=b"}, f"{PROPERTIES}:2"),
        ({PROPERTIES: f"{SERVERS}=a\nspring.cloud.stream.kafka.binder.brokers=b"}, f"{PROPERTIES}:1"),
        ({PROPERTIES: f"{SERVERS}=a\nspring.cloud.stream.binders.k.environment.{SERVERS}=b"}, f"{PROPERTIES}:2"),
        ({YML: yaml("a") + "---\n" + yaml("b", "  config.activate.on-cloud-platform: kubernetes\n")}, f"{YML}:6"),
        ({YML: yaml("a", "  profiles: default\n") + "---\n" + yaml("b")}, f"{YML}:2"),
        ({PROPERTIES: "spring.kafka.properties.bootstrap.servers=b"}, f"{PROPERTIES}:1"),
        ({YML: yaml("a"), f"config/{YML}": yaml("b")}, f"config/{YML}:3"),
        ({f"src/{YML}": yaml("a"), YML: yaml("b")}, f"{YML}:3"),
        ({"application-a.yml": yaml("a"), "SPRING_PROFILES_ACTIVE": "b"}, "SPRING_PROFILES_ACTIVE"),
        ({YML: yaml("a"), "SPRING_CONFIG_LOCATION": "other.yml"}, "SPRING_CONFIG_LOCATION"),
        ({YML: yaml("a"), "SPRING_APPLICATION_JSON": f'{{"{SERVERS}": "b"}}'}, "SPRING_APPLICATION_JSON"),
        ({YML: yaml("a"), "application-b.yml": yaml("b"), "JAVA_OPTS": "-Dspring.profiles.active=b"}, "JAVA_OPTS"),
        ({PROPERTIES: f"{QUARKUS}a", ".env": "KAFKA_BOOTSTRAP_SERVERS=b"}, ".env:1"),
        (
            {PROPERTIES: f"{QUARKUS}a\nquarkus.config.locations=k.properties", "k.properties": f"{QUARKUS}b"},
            f"{PROPERTIES}:3",
        ),
        ({PROPERTIES: f"{QUARKUS}a\nmp.messaging.incoming.b.bootstrap.servers=b"}, f"{PROPERTIES}:2"),
        ({YML: f"'%prod':\n  {IN_YAML}a}}}}", "application.yaml": f"{IN_YAML}b}}}}"} | IN_PROD, "application.yaml:1"),
        (
            {PROPERTIES: f"quarkus.profile=a,b\n%b.kafka.{BOOTSTRAP}=b\n%a,b.kafka.{BOOTSTRAP}=a"},
            f"{PROPERTIES}:3",
        ),
        ({YML: "quarkus:\n  a: b\nkafka:\n  bootstrap.servers: a\n"}, f"{YML}:4"),
    ],
)
def test_brokers_in_doubt_are_refused_unless_others_are_named(project, files, place):
    file = project(files)
    for read in (
        lambda: load_cluster(None, file),
        lambda: from_arguments(command_config=file),
        lambda: parse_sidecar(f"cluster: {{command_config: {file}}}", "y"),
    ):
        with pytest.raises(ConfigError, match=f"^{place}: .*--bootstrap, or .* a plain properties file"):
            read()
    assert load_cluster("named", file).bootstrap_servers[0].host == "named"


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        (
            {
                PROPERTIES: "".join(
                    LOGIN.format(f"spring.kafka.{n}.properties.", n, "a") for n in ("producer", "consumer")
                )
            },
            ":6: sasl.jaas.config: is not the same for all clients",
        ),
        (
            {PROPERTIES: LOGIN.format("kafka.", "a", "a") + LOGIN.format("mp.messaging.incoming.b.", "b", "a")},
            ":3: sasl.jaas.config: is not the same for all clients",
        ),
        (
            {
                PROPERTIES: "spring.config.import=k.properties",
                "k.properties": LOGIN.format("spring.kafka.properties.", "a", "a"),
            },
            ":1: imports a file",
        ),
        (
            {PROPERTIES: "spring.kafka.security.protocol=SSL\nspring.kafka.properties.security.protocol=PLAINTEXT"},
            ":2: differs from application.properties:1",
        ),
        (
            {YML: "spring.kafka:\n  security.protocol: SSL\n  ssl.key-password: 0123\n"},
            ":3: Spring reads this as a number",
        ),
    ],
)
def test_a_login_in_doubt_is_refused(project, files, expected):
    with pytest.raises(ConfigError, match=f"{expected}.*a plain properties file"):
        load_cluster("named", project(files))


@pytest.mark.parametrize(
    ("arguments", "is_refused"),
    [
        ("java -jar a.jar --spring.profiles.active=b", True),
        ("mvn spring-boot:run -Dspring-boot.run.profiles=b", True),
        ("env SPRING_PROFILES_ACTIVE=b ./start", True),
        ("java -Dspring.profiles.active=local -jar a.jar --spring.kafka.bootstrap-servers={bootstrap}", False),
    ],
)
def test_a_command_that_selects_another_profile(project, arguments, is_refused):
    file = project({YML: yaml("a", LOCAL_YAML), "application-b.yml": yaml("b")})
    if is_refused:
        with pytest.raises(ConfigError, match=r"^the command: .*SPRING_PROFILES_ACTIVE"):
            from_arguments(command_config=file, command=arguments.split())
    else:
        assert from_arguments(command_config=file, command=arguments.split()).cluster.bootstrap_servers[0].host == "a"


def run(file, command, **options):
    return from_arguments(command_config=file, command=shlex.split(command), listen="127.0.0.1:7000", **options).cluster


OF_SPRING = {PROPERTIES: f"{SERVERS}=${{HOST:a}}\n" + LOGIN.format("spring.kafka.properties.", "a", "a")}
OF_QUARKUS = {PROPERTIES: f"{QUARKUS}${{HOST:a}}\n" + LOGIN.format("kafka.", "a", "a")}


@pytest.mark.parametrize(
    ("files", "command"),
    [
        (OF_SPRING, f"java -jar a.jar --{SERVERS}=b"),
        (OF_SPRING, f"java -jar a.jar --{SERVERS}={{bootstrap}},b"),
        (OF_SPRING, f"java -jar a.jar --{SERVERS}=localhost:70001"),
        (OF_SPRING, f"java -jar a.jar --{SERVERS}=b --{SERVERS}=a"),
        (OF_SPRING, f"java -jar a.jar --{SERVERS}={{bootstrap}} --spring.kafka.consumer.bootstrapServers[0]=b"),
        (OF_SPRING, f"java -D{SERVERS}=b -jar a.jar"),
        (OF_SPRING, "java -jar a.jar --HOST=b"),
        (OF_SPRING, f"""java -jar a.jar '--spring.application.json={{"{SERVERS}": "b"}}'"""),
        (OF_SPRING, "env SPRING_KAFKA_BOOTSTRAP_SERVERS=b ./start"),
        (OF_SPRING, f"env 'JAVA_OPTS=-Xmx1g -D{SERVERS}=b' ./start"),
        (OF_SPRING, "sh -c 'cd app;HOST=b ./start'"),
        (OF_SPRING, f"mvn spring-boot:run -Dspring-boot.run.arguments=--a=1,--{SERVERS}=b"),
        (OF_SPRING, f"./gradlew bootRun --args='--a=1 --{SERVERS}=b'"),
        ({YML: f"{IN_YAML}a}}}}"}, f"java -jar a.jar --{SERVERS}=b"),
        (OF_QUARKUS, f"java -Dkafka.{BOOTSTRAP}=b -jar a.jar"),
        (OF_QUARKUS | IN_PROD, f"java -D%prod.kafka.{BOOTSTRAP}=b -jar a.jar"),
        (OF_QUARKUS, "env KAFKA_BOOTSTRAP_SERVERS=b ./start"),
    ],
)
def test_a_command_with_other_brokers_is_refused(project, files, command):
    with pytest.raises(ConfigError, match=r"^the command: .*overrides .*\{bootstrap\}.*--bootstrap"):
        run(project(files), command)
    assert run(project(files), command, bootstrap="named").bootstrap_servers[0].host == "named"
    Path("sidecar.yaml").write_text(f"cluster: {{command_config: {project(files)}}}")
    with pytest.raises(ConfigError, match=r"^the command: .*overrides"):
        load_sidecar("sidecar.yaml", shlex.split(command))


@pytest.mark.parametrize(
    ("files", "command"),
    [
        (OF_SPRING, "java -jar a.jar '--spring.kafka.properties.sasl.jaas.config=a.B required password=hunter2;'"),
        (OF_SPRING, "java -jar a.jar --spring.kafka.properties.security.protocol=SSL"),
        (OF_QUARKUS, "env KAFKA_SASL_MECHANISM=SCRAM-SHA-512 ./start"),
    ],
)
def test_a_command_with_another_login_is_refused(project, files, command):
    with pytest.raises(ConfigError, match=r"^the command: .*overrides .*a plain properties file") as caught:
        run(project(files), command, bootstrap="named")
    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize(
    ("files", "command"),
    [
        (OF_SPRING, f"java -jar a.jar --{SERVERS}={{bootstrap}} --spring.kafka.security.protocol=SASL_PLAINTEXT"),
        (OF_SPRING, f"java -jar a.jar --{SERVERS}=localhost:7000 --server.port=1"),
        (OF_SPRING | {"SPRING_KAFKA_BOOTSTRAP_SERVERS": "a"}, f"java -jar a.jar --{SERVERS}=a"),
        (OF_SPRING, f"""sh -c 'java -jar a.jar --{SERVERS}="$KAFKA_BOOTSTRAP_SERVERS"; echo done'"""),
        (OF_SPRING, "sh -c 'HOST={bootstrap} ./start'"),
        (OF_SPRING, f"./gradlew bootRun --args='--{SERVERS}={{bootstrap}} --a=1'"),
        (OF_SPRING, f"./gradlew bootRun --args '--{SERVERS}={{bootstrap}} --a=1'"),
        (OF_QUARKUS, "java -Dkafka.security.protocol=PLAINTEXT -jar a.jar"),
    ],
)
def test_a_command_may_be_led_to_the_sidecar(project, files, command, caplog):
    cluster = run(project(files), command)
    assert (cluster.bootstrap_servers[0].host, cluster.security.protocol, caplog.messages) == ("a", "SASL_SSL", [])


@pytest.mark.parametrize("is_in_command", [False, True])
@pytest.mark.parametrize(
    ("files", "option"),
    [
        ({YML: yaml("a"), "application-b.yml": yaml("b")}, "-Dspring.profiles.active="),
        (
            {YML: yaml("a"), "application-b.yml": yaml("b"), "application-dev.yml": yaml("a")},
            "-Dspring.profiles.include=",
        ),
        ({PROPERTIES: f"{SERVERS}=a\n{ON}b\n{SERVERS}=b"}, "-Dspring.profiles.active="),
        ({PROPERTIES: f"{SERVERS}=a\n{ON}b\nspring.kafka.security.protocol=SSL"}, "-Dspring.profiles.active="),
        ({PROPERTIES: f"{QUARKUS}a\n%b.kafka.{BOOTSTRAP}=b"}, "-Dquarkus.profile="),
    ],
)
def test_an_options_profile_is_refused_only_if_it_changes_the_result(project, files, option, is_in_command, caplog):
    def with_profile(name):
        if is_in_command:
            return run(project(files), f"java {option}{name} -jar a.jar")
        return run(project(files | {"JAVA_OPTS": option + name}), "./start")

    assert (with_profile("dev").bootstrap_servers[0].host, caplog.messages) == ("a", [])
    for names in ("b", "dev,b"):
        with pytest.raises(ConfigError, match=r"^(the command|JAVA_OPTS): sets a profile"):
            with_profile(names)


@pytest.mark.parametrize(
    "files",
    [
        {YML: yaml("a", LOCAL_YAML), "application-local.yml": yaml("b")},
        {YML: yaml("a"), "application-default.yml": yaml("b")},
        {YML: yaml("a"), "application-b.yml": yaml("b"), "JAVA_OPTS": "-Dspring.profiles.active=b"},
        {YML: yaml("a", "  profiles.group.dev: b\n"), "application-b.yml": yaml("b")},
    ],
)
def test_a_profile_without_settings_may_still_change_the_result(project, files):
    with pytest.raises(ConfigError, match=r"^(the command|JAVA_OPTS): sets a profile"):
        run(project(files), "./start --spring.profiles.active=dev")


def test_an_import_is_warned_of_once_whichever_profiles_are_tried(project, caplog):
    run(project({PROPERTIES: f"{SERVERS}=a\nspring.cloud.config.uri=x"}), "./start --spring.profiles.active=dev")
    assert len(caplog.messages) == 1


def test_mavens_tokens_do_no_harm_among_the_applications_own_keys(project):
    own = "info:\n  version: @project.version@\n  all: [@a@, @b@-c]\n"
    login = "    security.protocol: SASL_SSL\n    properties:\n      sasl.mechanism: PLAIN\n"
    login += '      sasl.jaas.config: a.PlainLoginModule required username="a" password="b @c@";\n'
    cluster = load_cluster(None, project({YML: own + yaml("a", "  profiles.active: @profile@\n") + login}))
    assert (cluster.bootstrap_servers[0].host, cluster.security.sasl.password_file) == ("a", Inline("", "b @c@"))


@pytest.mark.parametrize(
    ("text", "line"),
    [
        (yaml("@servers@"), 3),
        (yaml("${host}") + "host: @host@\n", 4),
        (yaml("a") + "    security.protocol: @protocol@\n", 4),
        (yaml("a", "  profiles.active: @p@\n") + "---\n" + yaml("b", "  config.activate.on-profile: b\n"), 2),
        (yaml("a") + "---\n" + yaml("b", "  config.activate.on-profile: @p@\n"), 6),
        (f"{IN_YAML}[a, @b@]}}}}", 1),
    ],
)
def test_mavens_token_is_refused_where_it_is_needed(project, text, line):
    with pytest.raises(ConfigError, match=f"^{YML}:{line}: has a value that the build fills in"):
        load_cluster(None, project({YML: text}))


MAIN, TEST = "src/main/resources/", "src/test/resources/"


@pytest.mark.parametrize(
    ("files", "place"),
    [
        ({PROPERTIES: f"{QUARKUS}prod\n%test.kafka.{BOOTSTRAP}=local"}, "the command"),
        ({MAIN + PROPERTIES: f"{QUARKUS}prod", TEST + PROPERTIES: f"{QUARKUS}local"}, f"{TEST}{PROPERTIES}:2"),
        ({MAIN + YML: yaml("prod"), TEST + YML: yaml("local")}, f"{TEST}{YML}:3"),
        ({MAIN + YML: yaml("prod"), f"{TEST}application-it.yml": yaml("local")}, f"{TEST}application-it.yml:3"),
    ],
)
def test_a_build_whose_tests_have_other_brokers_is_refused(project, files, place):
    file = project(files)
    for command in ("./mvnw test", "mvn -q clean verify", "./gradlew :app:test --info", "sh -c mvn quarkus:test"):
        with pytest.raises(ConfigError, match=f"^{place}: .*--bootstrap"):
            from_arguments(command_config=file, command=command.split())
    for command in ("java -jar test", "mvn package -DskipTests", "./gradlew bootRun --project-dir build/a"):
        assert from_arguments(command_config=file, command=command.split()).cluster.bootstrap_servers[0].host == "prod"


@pytest.mark.parametrize(
    "files",
    [
        {PROPERTIES: f"{QUARKUS}prod\n%test.kafka.{BOOTSTRAP}=local", "QUARKUS_PROFILE": "test"},
        {MAIN + PROPERTIES: f"{QUARKUS}local", TEST + PROPERTIES: "quarkus.http.port=2"},
        {MAIN + YML: yaml("local"), TEST + YML: yaml("local"), f"{MAIN}application-prod.yml": yaml("prod")},
    ],
)
def test_a_build_whose_tests_leave_no_doubt(project, files):
    sidecar = from_arguments(command_config=project(files), command=["./mvnw", "test"])
    assert sidecar.cluster.bootstrap_servers[0].host == "local"


@pytest.mark.parametrize(
    "text",
    [
        f"{SERVERS}=a\nspring.config.import=optional:configserver:http://127.0.0.1:1",
        f"{SERVERS}=a\nspring.config.import=classpath:in-a-jar.yml",
        f"{SERVERS}=a\nspring.cloud.config.uri=http://127.0.0.1:1",
        "kafka.bootstrap.servers=a\nquarkus.config.locations=http://127.0.0.1:1/a.properties",
    ],
)
def test_an_import_out_of_reach_is_a_warning(project, text, caplog):
    assert load_cluster(None, project({PROPERTIES: text})).bootstrap_servers[0].host == "a"
    (warning,) = caplog.messages
    assert warning.startswith(f"{PROPERTIES}:2: imports settings that the sidecar cannot read")


CONFIG_SERVER = "configserver:http://app:hunter2@127.0.0.1:1"
IMPORT = f"spring.config.import={CONFIG_SERVER}\n"


@pytest.mark.parametrize(
    ("files", "place"),
    [
        ({PROPERTIES: f"{IMPORT}{SERVERS}=a"}, f"{PROPERTIES}:1"),
        ({PROPERTIES: IMPORT}, f"{PROPERTIES}:1"),
        ({PROPERTIES: f"{SERVERS}=a\nspring.config.import=optional:a.yml, configserver:${{UNSET}}"}, f"{PROPERTIES}:2"),
        ({YML: yaml("a", f"  config.import: ['optional:a.yml', '{CONFIG_SERVER}']\n")}, f"{YML}:2"),
        ({YML: yaml("a", LOCAL_YAML), "application-local.properties": IMPORT}, "application-local.properties:1"),
        ({YML: yaml("a"), "SPRING_CONFIG_IMPORT": CONFIG_SERVER}, "SPRING_CONFIG_IMPORT"),
    ],
)
def test_mandatory_config_server_is_refused_unless_the_brokers_are_named_elsewhere(project, files, place, caplog):
    file = project(files)
    with pytest.raises(ConfigError, match=f"^{place}: .*config server.*SPRING_KAFKA_BOOTSTRAP_SERVERS") as caught:
        load_cluster(None, file)
    caplog.clear()
    assert load_cluster("named", file).bootstrap_servers[0].host == "named"
    assert "imports settings that the sidecar cannot read" in caplog.text
    assert "hunter2" not in str(caught.value) + caplog.text
    project({"SPRING_KAFKA_BOOTSTRAP_SERVERS": "named"})
    assert load_cluster(None, file).bootstrap_servers[0].host == "named"


@pytest.mark.parametrize("text", [f"{SERVERS}=a", "spring.kafka.security.protocol=SSL"])
def test_chart_uses_neither_the_files_brokers_nor_its_default_if_a_config_server_may_name_others(project, text):
    file = project({PROPERTIES: IMPORT + text, "TIDEGATE_PREFER_FILE_BROKERS": "true"})
    with pytest.raises(ConfigError, match="config server"):
        parse_sidecar(f"cluster: {{bootstrap_servers: default, command_config: {file}}}", "f")


@pytest.mark.parametrize("text", [f"{ON}cloud\n{IMPORT}", f"{IMPORT}spring.cloud.config.enabled=false"])
def test_config_server_that_is_not_used_is_accepted(project, text):
    file = project({PROPERTIES: f"{SERVERS}=a\n{text}"})
    assert run(file, "java -jar a.jar --spring.profiles.active=dev").bootstrap_servers[0].host == "a"


@pytest.mark.parametrize("mark", ["", "\ufeff"])
@pytest.mark.parametrize(
    ("text", "password"),
    [
        (LOGIN.format("kafka.", "a", "Zoë") + "quarkus.http.port=1", "Zoë"),
        (LOGIN.format("spring.kafka.properties.", "a", "Zoë"), "ZoÃ«"),
        (LOGIN.format("kafka.", "a", "Zo\\u00eb") + "# Zoë\ngreeting=Grüß Gott", "Zoë"),
    ],
)
def test_quarkus_reads_utf_8_spring_latin_1_and_all_read_escapes(project, mark, text, password):
    assert load_cluster("h", project({PROPERTIES: mark + text})).security.sasl.password_file == Inline("", password)


@pytest.mark.parametrize("encoding", ["utf-8", "latin-1"])
@pytest.mark.parametrize(("password", "line"), [("Zoë", 3), ("${secret}", 4)])
def test_used_value_of_an_unknown_framework_must_be_ascii(encoding, password, line):
    Path(PROPERTIES).write_text(LOGIN.format("kafka.", "a", password) + "secret=Zoë", encoding)
    with pytest.raises(ConfigError, match=f"{PROPERTIES}:{line}: has a value that is not ASCII.* as an escape"):
        load_cluster("h", PROPERTIES)


def test_profile_of_quarkus_settles_the_encoding(project):
    file = project({PROPERTIES: LOGIN.format("kafka.", "a", "Zoë")})
    for profile in ("none", ""):
        project({"QUARKUS_PROFILE": profile})
        with pytest.raises(ConfigError, match=r"not ASCII.* set QUARKUS_PROFILE") as caught:
            load_cluster("h", file)
        assert "Zo" not in str(caught.value)
    project({"QUARKUS_PROFILE": "staging"})
    assert load_cluster("h", file).security.sasl.password_file == Inline("", "Zoë")
    Path(file).write_text(LOGIN.format("kafka.", "a", "Zoë"), "latin-1")
    with pytest.raises(ConfigError, match="UTF-8"):
        load_cluster("h", file)


def test_profile_of_quarkus_says_nothing_about_micronauts_encoding(project):
    with pytest.raises(ConfigError, match="not ASCII") as caught:
        load_cluster("h", project({PROPERTIES: LOGIN.format("kafka.", "a", "Zoë") + "micronaut.a=b"} | IN_PROD))
    assert "QUARKUS_PROFILE" not in str(caught.value)


def test_mark_of_notepad_does_not_hide_the_first_line_of_a_profile(project):
    file = project({PROPERTIES: f"\ufeff{ACTIVE}{SERVERS}=a", "application-local.properties": f"\ufeff{SERVERS}=b"})
    assert load_cluster(None, file).bootstrap_servers[0].host == "b"


@pytest.mark.parametrize("name", ["application-local.yml", f"config/{YML}"])
def test_other_file_of_the_application_in_utf_16_is_refused(project, name):
    file = project({YML: yaml("a", LOCAL_YAML), name: ""})
    Path(name).write_text(yaml("b"), "utf-16")
    with pytest.raises(ConfigError, match=f"{name}: is UTF-16"):
        load_cluster(None, file)


def test_inactive_profile_in_utf_16_is_no_error(project):
    Path("application-local.yml").write_text(yaml("b"), "utf-16")
    assert load_cluster(None, project({YML: yaml("a")})).bootstrap_servers[0].host == "a"


def test_a_variable_for_a_placeholder_is_no_misspelt_setting(project):
    text = LOGIN.format("kafka.", "${KAFKA_SASL_USER}", "a")
    file = project({PROPERTIES: text, "KAFKA_SASL_USER": "app", "KAFKA_SSL_CA_LOCATION": "of-kcat.pem"})
    security = load_cluster("h", file).security
    assert (security.sasl.username, security.ssl.ca_file) == ("app", None)


def test_springs_login_module_is_that_of_kerberos_unless_named(project):
    text = "spring.kafka.security.protocol=SASL_SSL\nspring.kafka.jaas.enabled=true\n"
    text += "spring.kafka.jaas.options.keyTab=C:\\\\a.keytab\nspring.kafka.properties.sasl.kerberos.service.name=kafka"
    found = client_properties(read_properties(text.encode(), "f"))
    assert found["sasl.kerberos.service.name"].value == "kafka"
    assert found["sasl.jaas.config"].value.endswith(r'.Krb5LoginModule required "keyTab"="C:\\a.keytab";')


def test_a_no_break_space_does_not_hide_a_profiles_brokers(project):
    file = project({YML: yaml("prod", LOCAL_YAML), "application-local.yml": yaml("local").replace(": l", ":\xa0l")})
    with pytest.raises(ConfigError, match=r"^application-local\.yml:3: has a no-break space"):
        load_cluster(None, file)


def test_a_profiles_file_agrees_with_an_option_that_selects_it(project):
    file = project({"application-a.yml": yaml("a"), YML: yaml("b"), "JAVA_OPTS": "-Dspring.profiles.active=a"})
    assert load_cluster(None, file).bootstrap_servers[0].host == "a"


def test_a_key_with_dots_among_quarkus_channels_is_one_channel(project):
    text = "mp:\n  messaging:\n    outgoing:\n      a.security:\n        protocol: SSL\n"
    assert load_cluster("h", project({YML: text})).security.protocol == "PLAINTEXT"


def test_merges_cannot_make_a_small_file_endless(project):
    lines = [f"a{n}: &a{n} {{<<: [*a{n - 1}, *a{n - 1}, *a{n - 1}]}}\n" for n in range(1, 25)]
    with pytest.raises(ConfigError, match="must have at most"):
        load_cluster(None, project({YML: yaml("a") + "a0: &a0 {b: c}\n" + "".join(lines)}))


OWN_SERVERS = "kafka.bootstrap.servers=a\n"


@pytest.mark.parametrize(
    "files",
    [
        {PROPERTIES: f"{OWN_SERVERS}kafka.consumer.security.protocol=SSL\nkafka.producer.security.protocol=SSL"},
        {"client.properties": f"{OWN_SERVERS}kafka.properties.security.protocol=sasl_ssl"},
        {PROPERTIES: f"{OWN_SERVERS}app.kafka.securityProtocol=${{PROTOCOL:SSL}}\nspring.application.name=a"},
        {PROPERTIES: f"{OWN_SERVERS}kafka.consumer.security.protocol=${{UNSET_PROTOCOL}}"},
        {YML: "kafka: {bootstrap-servers: a,\n  consumer: {security-protocol: SSL}}"},
        {YML: "spring: {application: {name: a}}\napp: {kafka: {security: {protocol: SSL}}}"},
        {PROPERTIES: f"{OWN_SERVERS}kafka.consumer.security.protocol=SSL\nkafka.audit.bootstrap.servers=b"},
        {PROPERTIES: f"{OWN_SERVERS}audit.kafka.security.protocol=SSL\naudit.kafka.brokers=a"},
        {PROPERTIES: f"{OWN_SERVERS}kafka.consumers.orders.security.protocol=SSL"},
        {PROPERTIES: f"{OWN_SERVERS}kafka.consumer.security.protocol=SSL\naudit.kafka.ssl.enabled=false"},
    ],
)
def test_own_prefix_is_refused(project, files):
    with pytest.raises(ConfigError, match=r":2: security\.protocol: has a prefix that only the application knows"):
        load_cluster("a", project(files))


@pytest.mark.parametrize(
    ("text", "warns"),
    [
        (f"{SERVERS}=a\naudit.kafka.security.protocol=SSL", True),
        (f"{OWN_SERVERS}audit.kafka.security.protocol=SSL", True),
        (f"{OWN_SERVERS}kafka.schema-registry.security.protocol=SSL", True),
        (f"{OWN_SERVERS}kafka.ssl.enabled=false\nkafka.consumer.security.protocol=SSL", True),
        (f"{OWN_SERVERS}kafka.consumer.security.protocol=none", False),
        (f"{QUARKUS}a\nkafka.consumer.security.protocol=SSL", True),
        (f"{OWN_SERVERS}kafka.security.protocol=PLAINTEXT\nkafka.consumer.security.protocol=SSL", True),
        (f"{OWN_SERVERS}kafka.consumer.security.protocol=${{UNSET_PROTOCOL:PLAINTEXT}}", False),
        (f"{OWN_SERVERS}java.naming.security.protocol=ssl", False),
        (f"{QUARKUS}a\n%dev.kafka.consumer.security.protocol=SSL", False),
    ],
)
def test_protocol_of_something_else(project, text, warns, caplog):
    assert load_cluster(None, project({PROPERTIES: text})).security.protocol == "PLAINTEXT"
    assert ("TLS and SASL are not used" in caplog.text) == warns


@pytest.mark.parametrize("framework", ["", "spring.application.name=orders\n"])
@pytest.mark.parametrize(
    "second",
    [
        "audit.kafka.bootstrap-servers=127.0.0.1:9099\naudit.kafka.security.protocol=SASL_SSL",
        "audit.kafka.brokers=${AUDIT_BROKERS}\naudit.kafka.consumer.properties.security.protocol=SSL",
        "kafka.audit-bootstrap-servers=b\nkafka.audit-security-protocol=SSL",
        "kafka.consumer.bootstrap-servers=b\nkafka.consumer.security.protocol=SSL",
        "kafka.audit.bootstrapServers=b\nkafka.audit.securityProtocol=SSL",
        "kafka.clusters[0].servers[0]=b\nkafka.clusters[0].security-protocol=SSL",
    ],
)
def test_second_cluster(project, framework, second, caplog):
    cluster = load_cluster(None, project({"two.properties": f"{framework}kafka.bootstrap-servers=a:9091\n{second}"}))
    assert (str(cluster.bootstrap_servers[0]), cluster.security.protocol) == ("a:9091", "PLAINTEXT")
    assert caplog.messages == []


def test_two_clusters_below_own_prefixes(project, caplog):
    text = "orders: {kafka: {brokers: a}}\naudit: {kafka: {brokers: b, security.protocol: SSL}}"
    assert load_cluster("a", project({YML: text})).security.protocol == "PLAINTEXT"
    assert "TLS and SASL are not used" in caplog.text


@pytest.mark.parametrize(
    ("named", "listeners", "expected"),
    [
        ("127.0.0.1:19092", "", "default:9092"),
        ("localhost:19092", "", "default:9092"),
        ("127.0.0.1:19101", "listeners:", "default:9092"),
        ("localhost:29092", "listeners: [{bind: '0.0.0.0:29092', advertised_host: pod}]", "default:9092"),
        ("pod:29092", "listeners: [{bind: '0.0.0.0:29092', advertised_host: pod}]", "default:9092"),
        ("localhost:19092,kafka:9092", "", "kafka:9092"),
        ("kafka:19092", "", "kafka:19092"),
        ("localhost:19092", "listeners: [{bind: '127.0.0.1:29092'}]", "localhost:19092"),
    ],
)
def test_preferred_file_names_the_sidecar(project, named, listeners, expected):
    file = project({PROPERTIES: f"{SERVERS}={named}", "TIDEGATE_PREFER_FILE_BROKERS": "true"})
    config = parse_sidecar(f"cluster: {{bootstrap_servers: default, command_config: {file}}}\n{listeners}", "f")
    assert list(map(str, config.cluster.bootstrap_servers)) == [expected]


PROVIDER = (
    "kafka.config.providers=env\n"
    "kafka.config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n"
)
BRIDGE = f"{PROVIDER}kafka.{BOOTSTRAP}=local\n" + LOGIN.format("kafka.", "${env:BRIDGE_USER}", "${env:BRIDGE_PASSWORD}")
OF_BRIDGE = {"BRIDGE_USER": "ann", "BRIDGE_PASSWORD": "a$$b${c}"}


@pytest.mark.parametrize(
    "files",
    [
        {PROPERTIES: BRIDGE},
        {"bridge.properties": BRIDGE},
        {PROPERTIES: BRIDGE, "ENV": "prod"},
        {PROPERTIES: BRIDGE, "SPRING_PROFILES_ACTIVE": "prod"},
        {PROPERTIES: BRIDGE, "MICRONAUT_ENVIRONMENTS": "prod"},
        {PROPERTIES: BRIDGE.replace("env", "myEnv")},
        {PROPERTIES: BRIDGE.replace("=local", "=${env:BRIDGE_HOST}"), "BRIDGE_HOST": "local"},
        {PROPERTIES: BRIDGE.replace("=SASL_SSL", "=${env:BRIDGE_PROTOCOL}"), "BRIDGE_PROTOCOL": "SASL_SSL"},
        {PROPERTIES: BRIDGE.replace("=local", "=${BRIDGE_HOST:local}")},
        {PROPERTIES: BRIDGE.replace("${", "$${")},
        {PROPERTIES: BRIDGE.replace("${", "\\\\${")},
        {YML: "".join("{}: '{}'\n".format(*line.split("=", 1)) for line in BRIDGE.splitlines())},
    ],
)
def test_declared_provider_gets_its_variables(project, files):
    cluster = load_cluster(None, project(files | OF_BRIDGE))
    sasl = cluster.security.sasl
    assert (cluster.bootstrap_servers[0].host, sasl.username) == ("local", "ann")
    assert sasl.password_file.content == b"a$$b${c}"


@pytest.mark.parametrize(
    "files",
    [
        {PROPERTIES: f"{BRIDGE}quarkus.http.port=1"},
        {PROPERTIES: f"{BRIDGE}spring.application.name=a"},
        {PROPERTIES: f"{BRIDGE}micronaut.application.name=a"},
        {PROPERTIES: BRIDGE, "application-dev.properties": "quarkus.http.port=1"},
        {PROPERTIES: BRIDGE.removeprefix(PROVIDER)},
    ],
)
def test_framework_takes_variable_for_a_default(project, monkeypatch, files):
    for name in ("ENV", "env"):
        monkeypatch.delenv(name, raising=False)
    assert load_cluster(None, project(files | OF_BRIDGE)).security.sasl.username == "BRIDGE_USER"


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("", "the config provider has no value for BRIDGE_PASSWORD"),
        ("kafka.config.providers.env.param.allowlist.pattern=OTHER", "has a variable that line 7 does not allow"),
    ],
)
def test_provider_without_value_is_refused(project, line, expected):
    with pytest.raises(ConfigError, match=f"^{PROPERTIES}:6: sasl.jaas.config: {expected}"):
        load_cluster(None, project({PROPERTIES: BRIDGE + line, "BRIDGE_USER": "ann"}))
