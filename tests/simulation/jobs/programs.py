"""What people run through a sidecar."""

from itertools import count

from tests.simulation.jobs.kafka import NODE_IDS, leader_of
from tests.simulation.trace import Violation

CASES = ("commit", "produce", "offsets", "login", "new producer", "group", "read back")
NEIGHBOUR = "neighbour"


def suite(world, cases, rounds=40, client_id="rdkafka"):
    """Each round makes a change, and uses it at once. Producer and consumer are running from the start."""
    admin, producer, consumer = (world.client(client_id) for _ in range(3))

    def set_up():
        yield from consumer.join("tests")
        for topic in ("old", "other"):
            yield from producer.produce(topic)

    world.run(set_up())

    def run():
        for number in range(rounds):
            name, case = f"suite-{number}", world.random.choice(cases)
            if case == "login":
                yield from admin.add_user(name)
                yield from world.client(client_id).log_in(name)
            elif case == "group":
                yield from admin.grant(name, resource_type=3)
                yield from consumer.commit(name, "old")
            elif case == "same topic":
                yield from admin.configure("other")
                yield from producer.produce("other")
            else:
                yield from admin.create(name)
                # For a producer that lists all topics, one that anybody has been shown counts as in use.
                yield from admin.read_back(name) if case == "read back" and not world.habits.lists_all_topics else ()
                yield from admin.grant(name) if case != "offsets" else ()
                yield from {
                    "commit": consumer.commit("tests", name),
                    "produce": producer.produce(name),
                    "read back": producer.produce(name),
                    "offsets": admin.list_offsets(name),
                    "new producer": world.client(client_id).produce(name),
                }[case]

    return run()


def provisioning(world, topics=60, *, reads_back=False, client_id="rdkafka"):
    admin = world.client(client_id)
    for number in range(topics):
        name = f"bulk-{number}"
        yield from admin.create(name)
        yield from admin.describe(name) if reads_back else ()
        yield from admin.configure(name)
        yield from admin.grant(name)


def application(world):
    """Ends a job with a grant, and then starts a producer, whose connection has another topic first."""
    admin, producer = world.client("rdkafka"), world.client("application")
    topics = [name for name in map("bulk-{}".format, range(20)) if leader_of(name) == NODE_IDS[-1]]
    yield 2000
    yield from admin.grant(topics[-1])
    for topic in (topics[0], topics[-1]):
        yield from producer.describe(topic)
    for topic in (topics[0], topics[-1]):
        yield from producer.produce(topic)


def producing(world, requests):
    producer = world.client("application")
    for _ in range(requests):
        yield from producer.produce("old")
        yield 1


def retuning(world, rounds=80):
    """Changes many configs; three times that of the topic which the neighbours use."""
    admin = world.client("rdkafka")
    for number in range(rounds):
        yield from admin.configure("old" if number % 25 == 9 else f"bulk-{number}")


def retuning_topics_in_use(world, topics=40):
    """A producer and a consumer have long used the topics, one after the other; returns the job that changes them."""
    names = [f"used-{number}" for number in range(topics)]
    world.kafka.created |= dict.fromkeys(names, 1)
    application, admin = world.client(NEIGHBOUR), world.client("rdkafka")

    def use_all():
        for name in names:
            yield from application.produce(name, is_owed=False)
            yield from application.commit("neighbours", name, is_owed=False)
            yield 50

    world.run(use_all())
    world.start(step for _ in count() for step in use_all())
    return (step for name in names for step in admin.configure(name))


def queue(world, topics=130, timeout_ms=60_000):
    """Java's admin client with all calls queued; each topic is used as its future completes."""
    admin, deadline_ms = world.client("adminclient-1"), world.clock.now_ms + timeout_ms
    for number in range(topics):
        left_ms = int(deadline_ms - world.clock.now_ms)
        if left_ms <= 0:
            raise Violation("no_call_fails", f"call {number} of the queue has timed out")
        yield from admin.create(f"queued-{number}", min(left_ms, 30_000))
        world.start(world.client("producer-1").produce(f"queued-{number}"))


def audit(world, rounds=40):
    """Only reads, with pauses in which the log grows."""
    admin = world.client("audit")
    for _ in range(rounds):
        yield from admin.describe_configs("old")
        yield from admin.describe_acls()
        yield 100
    for _ in range(rounds):
        yield from admin.describe_broker(world.random.choice(NODE_IDS))
        yield from admin.describe_configs("old")
        yield from admin.describe_acls()
        yield 100


def neighbours(world, *, reconnects=True):
    """A producer, and a consumer without a subscription, that go on for ever with one old topic."""
    producer, consumer = world.client(NEIGHBOUR), world.client(NEIGHBOUR)

    def once():
        yield from producer.produce("old", is_owed=False)
        yield from consumer.commit("neighbours", "old", is_owed=False)

    def run():
        while True:
            yield 40
            yield from once()
            if reconnects and world.random.random() < 0.02:
                producer.close(leader_of("old"))

    world.run(once())
    world.start(run())


GROUPS = tuple({leader_of(name): name for name in map("group-{}".format, range(20))}.values())
"""One group for each coordinator."""


def auto_creating(world, rounds=4):
    """A record creates its topic, and consumers commit the topic at every broker."""
    consumer = world.client("consumer")
    for number in range(rounds):
        topic = f"auto-{number}"
        producer = world.client("producer")
        yield from producer.auto_create(topic)
        yield from producer.produce(topic)
        for group in GROUPS:
            yield from consumer.commit(group, topic)


def subscribing(world):
    """New consumers subscribe by pattern, and then the same consumers change their patterns."""
    admin = world.client("rdkafka")
    consumers = {group: world.client("consumer") for group in GROUPS}
    for prefix in ("first", "second"):
        for group, consumer in consumers.items():
            yield from admin.create(f"{prefix}-{group}")
            yield from consumer.subscribe(group, f"^{prefix}-.*", f"{prefix}-{group}")


def transacting(world):
    """Transactions go on with their usual topics while these are configured, and then add a new topic."""
    admin = world.client("rdkafka")
    producer = world.client("producer")
    for is_configured in (False, True):
        for topic in ("old", "other"):
            yield from admin.configure(topic) if is_configured else ()
            yield from producer.add_to_transaction("payments", topic, is_owed=False)
    yield from admin.create("fresh")
    yield from producer.add_to_transaction("payments", "fresh")
