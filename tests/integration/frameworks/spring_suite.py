"""Builds the Spring Boot application in `shop` with its suite of two test classes."""

import os
import subprocess
from pathlib import Path

from tests.support.kafka.jars import with_dependencies
from tests.support.kafka.java import JVM_FLAGS, TOOL_TIMEOUT_S
from tests.support.kafka.properties import render
from tests.support.programs import program

LIBRARIES = (
    "org.springframework.boot:spring-boot-starter-kafka:4.2.0",
    "org.springframework.boot:spring-boot-starter-test:4.2.0",
    "org.junit.platform:junit-platform-console:6.1.3",
)
ALL_PASSED = " 2 tests successful"
WITHOUT_RECIPE = {"Base.java": "abstract class Base {}"}


def build_suite(folder, name, brokers, sources):
    """Compiles the suite into `folder`, and returns the command that runs the suite.

    Args:
        name: the prefix of the application's topics and groups.
        brokers: the address in the application's own file.
        sources: more Java files by name. One must have the class `Base`, which the test classes extend.
    """
    settings = {
        "shop.name": name,
        "spring.kafka.bootstrap-servers": brokers,
        # By default, a listener skips the records that were sent before it has joined its group.
        "spring.kafka.consumer.auto-offset-reset": "earliest",
        "logging.level.root": "warn",
    }
    (folder / "application.properties").write_text(render(settings))
    for file, source in sources.items():
        (folder / file).write_text(source)
    program("mvn", "Maven")
    class_path = ["-cp", f"{folder}{os.pathsep}{with_dependencies(LIBRARIES)}/*"]
    files = [*sources, *Path(__file__).with_name("shop").glob("*.java")]
    javac = [program("javac", "a JDK"), "-proc:none", "-d", ".", *class_path, *files]
    subprocess.run(javac, cwd=folder, timeout=TOOL_TIMEOUT_S, check=True)
    junit = ["org.junit.platform.console.ConsoleLauncher", "execute", "--disable-ansi-colors"]
    return ["java", *JVM_FLAGS, *class_path, *junit, "--select-class=OrdersTest", "--select-class=TopicsTest"]
