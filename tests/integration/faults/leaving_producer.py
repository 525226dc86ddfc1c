"""`leaving_producer.py TOPIC KEY=VALUE...` is a librdkafka producer that obeys lines, and answers each with "done".

The lines are `describe`, `send COUNT`, `flush` and `exit`, which does not flush. The records are numbered from 0.
"""

import itertools
import sys
import time

from confluent_kafka import Producer


def main(topic, *settings):
    producer = Producer(dict(each.split("=", 1) for each in settings) | {"log_level": 0})
    numbers = itertools.count()
    for line in sys.stdin:
        match line.split():
            case ["describe"]:
                producer.list_topics(topic)
            case ["flush"]:
                producer.flush()
            case ["exit"]:
                return
            case ["send", count]:
                for number in itertools.islice(numbers, int(count)):
                    producer.produce(topic, str(number))
                    time.sleep(0.004)
        sys.stdout.write(f"{line.split()[0]} done\n")
        sys.stdout.flush()


if __name__ == "__main__":
    main(*sys.argv[1:])
