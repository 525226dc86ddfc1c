"""A Kafka Streams aggregation starts for the first time, and restarts at once after StreamsResetter."""

import pytest

from tests.integration.frameworks.word_count import COUNTS, GUARANTEES, LAG_MS, word_count

pytestmark = [pytest.mark.kafka, pytest.mark.parametrize("guarantee", GUARANTEES)]


def test_counts_are_right_through_the_sidecar(kafka, sidecar, guarantee, topic_name):
    with word_count(kafka, str(sidecar.bootstrap), guarantee) as job:
        kafka.lag(LAG_MS)
        assert job.start(topic_name) == COUNTS, job.log_file.read_text()
        assert job.restart(topic_name) == COUNTS, job.log_file.read_text()


def test_direct_restart_counts_each_word_twice(kafka, guarantee, topic_name):
    """The restart restores its state from the deleted changelog topic, which the brokers still have.

    With one late broker, a direct restart fails only by chance. So here no broker learns of the deletion in time.
    """
    with word_count(kafka, kafka.bootstrap, guarantee) as job:
        kafka.lag(LAG_MS)
        assert job.start(topic_name) == COUNTS, job.log_file.read_text()
        kafka.lag_everywhere(None)
        twice = {word: 2 * count for word, count in COUNTS.items()}
        assert job.restart(topic_name) == twice, job.log_file.read_text()
