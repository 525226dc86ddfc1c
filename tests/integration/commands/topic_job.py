"""A job under `run -- COMMAND` that creates a topic with broker 2 as its leader.

The topic has `one replica`, or two. An `ordinary` job also alters a config, and creates and deletes another topic.
The job `clean up` only deletes the topic.
"""

import json
import subprocess
import sys
from contextlib import contextmanager

BOB = {"sasl.mechanism": "PLAIN", "sasl.username": "bob", "sasl.password": "bob-secret"}
COMMAND = """
import json, os, sys
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic
topic, job, options = sys.argv[1], sys.argv[2], json.loads(sys.argv[3])
admin = AdminClient({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], **options})
admin.list_topics(timeout=60)
print("connected", flush=True)
input()
if job == "clean up":
    admin.delete_topics([topic], operation_timeout=30)[topic].result()
    sys.exit()
replicas = [2] if job == "one replica" else [2, 1]
admin.create_topics([NewTopic(topic, 1, replica_assignment=[replicas])])[topic].result()
if job == "ordinary":
    entry = ConfigEntry("retention.ms", "123456", incremental_operation=AlterConfigOpType.SET)
    for done in admin.incremental_alter_configs([ConfigResource("topic", topic, incremental_configs=[entry])]).values():
        done.result()
    admin.create_topics([NewTopic(topic + "-old", 1, 2)])[topic + "-old"].result()
    admin.delete_topics([topic + "-old"], operation_timeout=30)[topic + "-old"].result()
"""


@contextmanager
def running(cluster, folder, topic, login=None, job="topic"):
    """Yields the process of `run`, whose command has connected, and is about to create the topic."""
    broker = (cluster.sasl_brokers if login else cluster.brokers)[1]
    options = {"security.protocol": "SASL_PLAINTEXT", **login} if login else {"security.protocol": "PLAINTEXT"}
    (folder / "login.properties").write_text("".join(f"{key}={value}\n" for key, value in options.items()))
    run = [sys.executable, "-m", "tidegate", "run", "--bootstrap", str(broker), "--command-config", "login.properties"]
    command = [*run, "--", sys.executable, "-c", COMMAND, topic, job, json.dumps(options)]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen(command, text=True, cwd=folder, **pipes) as process:
        try:
            assert process.stdout.readline() == "connected\n", process.stderr.read()
            print(file=process.stdin, flush=True)
            yield process
        finally:
            process.kill()
