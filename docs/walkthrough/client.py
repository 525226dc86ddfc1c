"""Makes two changes and reads each back from broker 1, with an ordinary Kafka client: `python client.py HOST:PORT`."""

import math
import sys
import time
import uuid

from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

settings = {"bootstrap.servers": sys.argv[1], "client.id": "orders-app"}
writer = AdminClient(settings)

# A client reads from a random broker. Take a client that has drawn the late broker.
reader = AdminClient(settings)
while reader.list_topics(timeout=30).orig_broker_id != 1:
    reader = AdminClient(settings)

topic = f"orders-{uuid.uuid4()}"
started_s = time.monotonic()
writer.create_topics([NewTopic(topic, 1)])[topic].result()
print("created in", math.ceil((time.monotonic() - started_s) * 1000), "ms")
print("the new topic is", "there" if topic in reader.list_topics(timeout=30).topics else "missing")

value = str(time.time_ns() // 1000)
change = ConfigEntry("log.retention.ms", value, incremental_operation=AlterConfigOpType.SET)
broker = ConfigResource("broker", "1", incremental_configs=[change])
writer.incremental_alter_configs([broker])[broker].result()
found = reader.describe_configs([broker])[broker].result().get(change.name)
print("the new config is", "there" if found and found.value == value else "missing")
