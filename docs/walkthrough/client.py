"""Creates a topic and reads it back, with an ordinary Kafka client: `python client.py HOST:PORT`."""

import sys
import uuid

from confluent_kafka.admin import AdminClient, NewTopic

admin = AdminClient({"bootstrap.servers": sys.argv[1], "client.id": "orders-app"})
topic = f"orders-{uuid.uuid4()}"
admin.create_topics([NewTopic(topic, 1)])[topic].result()

if topic in admin.list_topics(timeout=30).topics:
    print("created a topic, and the broker lists it")
else:
    print("created a topic, but the broker does not list it")
