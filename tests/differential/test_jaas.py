"""Whatever Java reads as a JAAS file, or Kafka as `sasl.jaas.config`, has the same values here.

The comparison runs one way, because the sidecar also reads some texts that Java refuses.
"""

import json
import os
import random
from pathlib import Path

import pytest

from tests.support.kafka.jars import VERSIONS
from tests.support.kafka.java import Java
from tidegate.config.clients.jaas import JaasError, parse_jaas, parse_jaas_file
from tidegate.config.clients.system_properties import expand, system_properties

pytestmark = pytest.mark.slow

SOURCE = Path(__file__).parent / "java" / "JaasParsers.java"
CASES = 100_000 if os.environ.get("TIDEGATE_NIGHTLY") else 5000
SYSTEM = system_properties({"KAFKA_OPTS": "-Dwho=ann"})

GAPS = (*" " * 8, *"\n" * 4, "\t", "\r\n", "\r", "\f", "\0", " // a;\n", "//\r", " / a\n", "/* ;\n*/", "/**/", "/*/*/")
WORDS = ("app", "true", "a.b-c_d", "$x", "*", "größe", "a1", "a\xa0b", "\U0001f511")
IN_QUOTES = (
    *WORDS,
    *" ;='{}#@",
    *("//", "/*", '\\"', "\\\\", "\\n", "\\q", "\\101", "\\477", "\\0", "\\\n", "\\\r"),
    *("${who}", "${/}", "${{who}}", "${{${who}}}", "${who", "${path.separator}"),
)
SLIPS = (*"\"'\\/*;={}#$-.1,@ \n\r\x7f\x85", "/*", "//", "\\\r\n")


def value(chance):
    if chance.random() < 0.3:
        return chance.choice(WORDS)
    return '"' + "".join(chance.choices(IN_QUOTES, k=chance.randrange(4))) + chance.choice('"""""\n\r')


def module(chance):
    flag = chance.choice(["required", "Optional", "REQUISITE", "sufficient", '"required"'])
    options = [token for _ in range(chance.randrange(4)) for token in (value(chance), "=", value(chance))]
    return [chance.choice(["a.b.PlainLoginModule", '"a.Own"']), flag, *options, ";"]


def file(chance):
    names = [chance.choice(["KafkaClient", '"KafkaClient"', "'KafkaClient'"])]
    names += chance.sample(["KafkaServer", "*", "1.5", "#"], chance.randrange(2))
    chance.shuffle(names)
    tokens = []
    for name in names:
        tokens += [name, "{", *(token for _ in range(chance.randrange(1, 3)) for token in module(chance)), "}", ";"]
    return tokens


def typed(chance, tokens):
    """Joins the tokens; every other text has a character too many or too few."""
    text = "".join(token + chance.choice(GAPS) for token in tokens) + chance.choice(["", "", "/* open", "/"])
    at = chance.randrange(len(text))
    return chance.choice([text, text, text[:at] + text[at + 1 :], text[:at] + chance.choice(SLIPS) + text[at:]])


def read_by_java(version, folder, kind, texts):
    """Returns the modules by text, for the texts that Java accepts."""
    java = Java(version, folder)
    main_class, classes = java.compile(SOURCE)
    lines = "".join(f"{text.encode().hex()}\n" for text in texts)
    done = java.run(main_class, kind, str(folder / "login.conf"), stdin=lines, classes=classes)
    assert done.returncode == 0, done.stderr
    return {
        text: [
            (unhex(name).rpartition(".")[2], {unhex(key): unhex(value) for key, value in options.items()})
            for name, options in json.loads(line)
        ]
        for text, line in zip(texts, done.stdout.splitlines(), strict=True)
        if line != "refused"
    }


def unhex(text):
    return bytes.fromhex(text).decode()


def of_file(text):
    modules = parse_jaas_file(text).get("KafkaClient", [])
    return [(each.name, {key: expand(it.value, SYSTEM) for key, it in each.options.items()}) for each in modules]


def of_property(text):
    found = parse_jaas(text)
    return [(found.name, {key: option.value for key, option in found.options.items()})]


def differences(accepted, read):
    for text, modules in accepted.items():
        try:
            ours = read(text)
        except (JaasError, KeyError) as error:
            ours = error
        if ours != modules:
            yield text, modules, ours


@pytest.fixture
def chance(request):
    return random.Random(request.config.getoption("randomly_seed"))


def test_files(kafka_jars, tmp_path, chance):
    kafka_jars(VERSIONS[0])
    accepted = read_by_java(VERSIONS[0], tmp_path, "file", [typed(chance, file(chance)) for _ in range(CASES)])
    assert len(accepted) > CASES / 4
    assert list(differences(accepted, of_file))[:3] == []


@pytest.mark.parametrize("version", VERSIONS)
def test_properties(kafka_jars, version, tmp_path, chance):
    kafka_jars(version)
    parsed = read_by_java(version, tmp_path, "property", [typed(chance, module(chance)) for _ in range(CASES)])
    # Kafka's clients refuse several modules after parsing them.
    accepted = {text: modules for text, modules in parsed.items() if len(modules) == 1}
    assert len(accepted) > CASES / 4
    assert list(differences(accepted, of_property))[:3] == []
