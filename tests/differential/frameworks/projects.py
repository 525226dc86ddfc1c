"""Draws the files and the environment of an application. An ordinary one has nothing that may be refused."""

import json
from dataclasses import dataclass, field
from itertools import count

PROFILES = ("local", "prod", "eu-west", "test")
MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule"
OF_CONNECTION = "bootstrap.servers", "security.protocol", "sasl.mechanism", "sasl.jaas.config"
SERVERS, PROTOCOL, MECHANISM, JAAS = OF_CONNECTION


@dataclass
class Plain:
    """A value that YAML gets without quotes."""

    text: str


@dataclass
class Project:
    files: dict = field(default_factory=dict)
    environment: dict = field(default_factory=dict)
    channels: list = field(default_factory=lambda: ["orders"])
    main: str = ""


class Drawing:
    """Each value is drawn once, so a result tells which setting has won."""

    def __init__(self, draw, is_ordinary):
        self.draw, self.is_ordinary = draw, is_ordinary
        self.project = Project()
        self.numbers = count(1)

    def maybe(self, chance):
        return self.draw.random() < chance

    def odd(self, chance=0.06):
        return not self.is_ordinary and self.maybe(chance)

    def one(self, *choices):
        return self.draw.choice(choices)

    def some(self, choices=PROFILES):
        return self.draw.sample(choices, self.one(1, 1, 2))

    def indirect(self, text, document):
        """Returns the text, or a placeholder for it."""
        number = next(self.numbers)
        if self.odd():
            forms = ("${NOT_SET}", "${EMPTY:<>}", "${NOT_SET:}", "${app.value:<>}", "${${NOT_SET:APP_VALUE}:<>}", "<> ")
            forms += (
                "\\${a:<>}",
                "$${a:<>}",
                "${a:{b}<>}",
                "${app.my-value:<>}",
                "${app.myValue:<>}",
                "$<>",
                "${a::<>}",
            )
            self.project.environment |= self.one({"EMPTY": ""}, {"APP_VALUE": f"e{number}"}, {"APP_MYVALUE": "mine"})
            document[self.one("app.value", "app.myValue", "app.my-value")] = f"v{number}"
            return self.one(*forms).replace("<>", text)
        match self.draw.randrange(9):
            case 0:
                return f"${{NOT_SET:{text}}}"
            case 1:
                self.project.environment[f"V_{number}"] = text
                return self.one(f"${{V_{number}}}", f"${{v.{number}:other}}", f"${{NOT_SET:${{V_{number}}}}}")
            case 2:
                document[f"app.v{number}"] = text
                return f"${{app.v{number}}}"
        return text

    def host(self):
        return f"h{next(self.numbers)}.example:9092"

    def password(self, document):
        return self.indirect(f"{self.one('pw', 'pw', 'pä€', 'a b#c=d')}{next(self.numbers)}", document).replace(
            "\\", ""
        )

    def jaas(self, document):
        return f'{MODULE} required username="u{next(self.numbers)}" password="{self.password(document)}";'

    def save(self, name, documents):
        if name.endswith(".properties"):
            text = ""
            for document in documents:
                if text:
                    text += self.one("# a\n#---\n", "#---\n# a\n", " #---\n", "#----\n") if self.odd() else "#---\n"
                text += "".join(self.lines(key, value) for key, value in document.items())
        else:
            text = "---\n".join(self.yaml(self.nested(document), "") for document in documents)
        text = text.replace("\n", self.one("\n", "\n", "\r\n"))
        # Java takes a byte order mark for a part of the first property's name, and the sidecar removes the mark.
        has_mark = self.odd(0.02) and not name.endswith(".properties")
        self.project.files[name] = text.encode("utf-8-sig" if has_mark else "utf-8")

    def lines(self, key, value):
        if isinstance(value, list):
            if self.has_indexes and self.maybe(0.5):
                return "".join(self.lines(f"{key}[{index}]", entry) for index, entry in enumerate(value))
            value = self.one(",", ", ").join(value)
        text = value.text if isinstance(value, Plain) else value.replace("\\", "\\\\")
        return (
            f"{key}{self.one('=', '=', ' = ', ': ')}{text.replace(' required ', self.one(' required ', CONTINUED))}\n"
        )

    def nested(self, document):
        tree = {}
        for key, value in document.items():
            head, bracket, tail = key.partition("[")
            parts = [*head.split("."), *([bracket + tail] if bracket else [])]
            if len(parts) > 1 and not bracket and self.joins_words():
                at = self.draw.randrange(len(parts) - 1)
                parts[at : at + 2] = [".".join(parts[at : at + 2])]
            node = tree
            while len(parts) > 1 and isinstance(node.setdefault(parts[0], {}), dict):
                node = node[parts.pop(0)]
            node[".".join(parts)] = value
        return tree

    def yaml(self, tree, indent):
        text = ""
        for key, value in tree.items():
            text += f"{indent}{json.dumps(key) if key[0] in '%[' else key}:"
            if not isinstance(value, dict):
                text += f" {value.text if isinstance(value, Plain) else json.dumps(value, ensure_ascii=False)}\n"
            elif self.odd(0.03):
                text += f"\n{indent}  <<:\n{self.yaml(value, indent + '    ')}"
                text += f"{indent}  {self.one(*value)}: {{other: 1}}\n" if self.maybe(0.3) else ""
            else:
                text += f"\n{self.yaml(value, indent + '  ')}"
        return text

    def suffix(self):
        return self.one(".properties", ".yml", ".yaml")


CONTINUED = " required \\\n    "


class Spring(Drawing):
    has_indexes = True

    def joins_words(self):
        return self.maybe(0.15)

    def build(self):
        project, environment = self.project, self.project.environment
        self.uses_jaas = self.maybe(0.25)
        self.protocol_key = self.one(f"spring.kafka.{PROTOCOL}", f"spring.kafka.properties.{PROTOCOL}")
        base = {"spring.application.name": "orders"} | self.settings(1.0) | self.selection()
        if self.maybe(0.3):
            base |= self.one({"security.jwt.expiration": Plain("3600")}, {"cluster.name": "a"}, {"kafka.topic": "a"})
        documents = [base, *(self.condition() | self.settings(0.5) for _ in range(self.one(0, 1, 2, 3)))]
        project.main = f"application{self.suffix()}"
        for profile in (*PROFILES, "default"):
            for _ in range(self.one(0, 0, 1, 1, 2)):
                second = [self.condition() | self.settings(0.5)] if self.maybe(0.2) else []
                self.save(f"application-{profile}{self.suffix()}", [self.settings(0.5), *second])
        if self.maybe(0.2):
            self.save(f"application{self.suffix()}", [self.settings(0.5)])
        if self.odd():
            self.save(f"config/application{self.one('', '-local')}{self.suffix()}", [self.settings(0.5)])
        if self.odd(0.1):
            name = f"more{self.suffix()}"
            self.one(*documents)["spring.config.import"] = self.one("", "classpath:", "optional:classpath:/") + name
            self.save(name, [self.settings(0.3) | (self.selection() if self.maybe(0.2) else {"a": "b"})])
            if self.maybe(0.3):
                self.save(name.replace(".", "-local."), [self.settings(0.5)])
        self.save(project.main, documents)
        if self.maybe(0.3):
            environment["SPRING_PROFILES_ACTIVE"] = ",".join(self.some())
        if self.maybe(0.15):
            environment[f"SPRING_KAFKA_BOOTSTRAP{self.one('_', '')}SERVERS"] = self.host()
        if self.maybe(0.1):
            environment["SPRING_KAFKA_PROPERTIES_SASL_JAAS_CONFIG"] = (
                self.jaas({}).replace("${app.", "{").replace("ä€", "")
            )
        if self.odd(0.25):
            name = self.one(
                *(
                    "SPRING_PROFILES_INCLUDE",
                    "SPRING_PROFILES_DEFAULT",
                    "spring.profiles.active",
                    "spring_profiles_active",
                ),
                *("SPRING_PROFILES_ACTIVE_0", "SPRING_PROFILES_GROUP_LOCAL", "SPRING_KAFKA_BOOTSTRAPSERVERS_0_"),
                *(
                    "SPRING_KAFKA_PRODUCER_BOOTSTRAP_SERVERS",
                    "spring.kafka.bootstrap-servers",
                    "KAFKA_BOOTSTRAP_SERVERS",
                ),
                *("SPRING_KAFKA_JAAS_OPTIONS_PASSWORD", "SPRING_KAFKA_BOOTSTRAP_SERVERS_0", "SPRING_CONFIG_NAME"),
            )
            environment[name] = self.one(self.one(*PROFILES), "") if "profiles" in name.lower() else self.host()
        return project

    def selection(self):
        document = {}
        if self.maybe(0.7):
            names = self.some()
            document["spring.profiles.active"] = names if self.maybe(0.3) else self.indirect(",".join(names), document)
        for key in ("include", "default", f"group.{self.one(*PROFILES)}"):
            if self.maybe(0.15):
                document[f"spring.profiles.{key}"] = self.some()
        return document

    def condition(self):
        one, other = self.draw.sample(PROFILES, 2)
        forms = [
            one,
            one,
            f"!{one}",
            f"!{one} & !{other}",
            f"{one} | {other}",
            f"{one}, {other}",
            [one, other],
            "default",
        ]
        forms += [f"!({one} | {other})", f"({one} & {other}) | default"]
        if self.odd():
            forms = [f"{one} & {other} | test", f"({one}", "${NOT_SET:local}", "", f"{one} {other}", f"!!{one}"]
        if self.odd(0.03):
            return {"spring.config.activate.on-cloud-platform": "kubernetes"}
        return {f"spring.config.activate.{self.one('on-profile', 'on-profile', 'onProfile')}": self.one(*forms)}

    def settings(self, chance):
        document = {"logging.level.root": "info"}
        kafka = f"spring.kafka.{self.one('admin', 'producer', 'consumer')}" if self.odd(0.1) else "spring.kafka"
        if self.maybe(chance):
            name = self.one("bootstrap-servers", "bootstrap-servers", "bootstrapServers", "bootstrap_servers")
            if self.odd():
                name = self.one("properties.bootstrap.servers", "bootstrap.servers", "BOOTSTRAP-SERVERS")
            hosts = [self.indirect(self.host(), document) for _ in range(self.one(1, 1, 2))]
            document[f"{kafka}.{name}"] = hosts if self.maybe(0.3) else ",".join(hosts)
        if self.maybe(chance * 0.8):
            key = f"{kafka}.{self.one('', 'properties.')}{PROTOCOL}" if self.odd(0.15) else self.protocol_key
            document[key] = self.one("SASL_SSL", "SASL_SSL", "SASL_PLAINTEXT", "PLAINTEXT")
        if chance == 1:
            document[self.entry("spring.kafka", MECHANISM)] = "PLAIN"
        if self.maybe(chance) and self.uses_jaas:
            document["spring.kafka.jaas.enabled"] = Plain(self.one("true", "TRUE"))
            document["spring.kafka.jaas.login-module"] = MODULE
            document["spring.kafka.jaas.options.username"] = f"u{next(self.numbers)}"
            number = Plain(
                self.one("0123", "1_000", "1.50", "1e3", "0x1F", "yes", "12:30", "123", "089", "+5", "2024-01-01")
            )
            document["spring.kafka.jaas.options.password"] = number if self.odd(0.4) else self.password(document)
        elif chance == 1 or self.maybe(chance):
            document[self.entry(kafka, JAAS)] = self.jaas(document)
        return document

    def entry(self, prefix, name):
        return self.one(f"{prefix}.properties.{name}", f"{prefix}.properties[{name}]")


class Quarkus(Drawing):
    has_indexes = False

    def joins_words(self):
        return self.odd(0.02)

    def build(self):
        project, environment = self.project, self.project.environment
        project.channels = self.one(["orders"], ["orders", "paid-orders"])
        self.prefix = self.one("kafka.", "kafka.", "mp.messaging.connector.smallrye-kafka.")
        base = {"quarkus.http.port": Plain("8080")} | self.settings("", 1.0)
        for channel in project.channels:
            base[f"mp.messaging.outgoing.{channel}.connector"] = "smallrye-kafka"
        free = [*PROFILES, "dev"]
        self.draw.shuffle(free)
        while free:
            names = [free.pop() for _ in range(min(len(free), self.one(1, 1, 2)))]
            base |= self.settings(f"%{','.join(names + self.some() if self.odd(0.1) else names)}.", 0.4)
        if self.maybe(0.4):
            names = ",".join(self.some())
            base["quarkus.profile"] = self.indirect(names, base) if self.odd(0.5) else names
        if self.maybe(0.15):
            base[f"{self.one('', '%prod.', '%local.')}quarkus.config.profile.parent"] = self.one(*PROFILES[2:])
        suffix = self.suffix()
        project.main = f"application{suffix}"
        for profile in PROFILES:
            if self.maybe(0.4):
                document = self.settings(self.one("", "", f"%{profile}."), 0.5)
                self.save(f"application-{profile}{self.suffix() if self.odd(0.3) else suffix}", [document])
        if self.odd(0.2):
            self.save(f"application{self.suffix()}", [self.settings(self.one("", "%prod."), 0.5)])
        self.save(project.main, [base, *([self.settings("", 0.3)] if self.odd() else [])])
        if self.maybe(0.4):
            environment["QUARKUS_PROFILE"] = ",".join(self.some())
        if self.maybe(0.15):
            variable = f"{self.prefix}{SERVERS}".upper().replace(".", "_").replace("-", "_")
            environment[self.one("", "", "_PROD_") + variable] = self.host()
        if self.odd(0.25):
            name = self.one(
                *(
                    "MP_MESSAGING_OUTGOING_ORDERS_BOOTSTRAP_SERVERS",
                    "kafka.bootstrap.servers",
                    "kafka_bootstrap_servers",
                ),
                *(
                    "_LOCAL_KAFKA_BOOTSTRAP_SERVERS",
                    "KAFKA_SASL_PASSWORD",
                    "KAFKA_SASL_USER",
                    "KAFKA_BOOTSTRAP_SERVERS",
                ),
                *("SMALLRYE_CONFIG_PROFILE", "QUARKUS_CONFIG_PROFILE_PARENT", "QUARKUS_PROFILE"),
            )
            environment[name] = self.one(
                self.one(*PROFILES) if "PROFILE" in name else self.host(), self.one("", "local")
            )
        return project

    def settings(self, profile, chance):
        document, own = {}, {}
        prefix = self.one("kafka.", "mp.messaging.outgoing.orders.") if self.odd(0.08) else self.prefix
        if self.maybe(chance):
            hosts = [self.indirect(self.host(), own) for _ in range(self.one(1, 1, 2))]
            document[prefix + ("bootstrap-servers" if self.odd(0.03) else SERVERS)] = "" if self.odd(0.02) else hosts
        if self.maybe(chance * 0.8):
            document[prefix + PROTOCOL] = self.one("SASL_SSL", "SASL_SSL", "SASL_PLAINTEXT", "PLAINTEXT")
        if chance == 1:
            document[prefix + MECHANISM] = "PLAIN"
        if self.maybe(chance):
            document[prefix + JAAS] = self.jaas(own)
        return {profile + key: value for key, value in (document | own).items()} | {"app.name": "orders"}


def strimzi(draw, issuer, folder):
    """Returns other properties, the options of the login module, and the environment."""
    numbers = count(1)

    def value(option):
        text = f"v{next(numbers)}"
        if option.endswith(".location"):
            (folder / text).write_text(f"in-{text}")
            (folder / text).chmod(0o600)
            return str(folder / text)
        return f"{issuer}/{text}" if option.endswith(("uri", "url")) else text

    chances = {"client.id": 0.9, "client.secret": 0.9, "token.endpoint.uri": 0.9, "scope": 0.3, "audience": 0.3}
    chances |= {"sasl.extension.pool": 0.2, "client.credentials.grant.type": 0.1, "password.grant.password": 0.2}
    for option in ("access.token", "refresh.token", "client.assertion"):
        chances |= {option: 0.06, f"{option}.location": 0.06}
    chances["password.grant.username"] = 0.06
    options, environment = {"oauth.access.token.is.jwt": "false"}, {}
    for option, chance in chances.items():
        key = f"oauth.{option}"
        if draw.random() < chance:
            options[key] = value(option)
        if draw.random() < min(chance, 0.25):
            variable = key if draw.random() < 0.2 else key.upper().replace(".", "_")
            environment[variable] = "" if draw.random() < 0.05 else value(option)
    options |= {
        name: value(name) for name in ("clientId", "clientSecret", "scope", "extension_a") if draw.random() < 0.1
    }
    names = (f"sasl.oauthbearer.{name}" for name in ("token.endpoint.url", "scope", "client.credentials.client.id"))
    return {name: value(name) for name in names if draw.random() < 0.1}, options, environment
