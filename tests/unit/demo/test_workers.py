"""The order of the demo's changes."""

from tidegate.codec.api_keys import ApiKey
from tidegate.demo.workers import LIFETIME_CYCLES, changes_of_cycle


def test_a_cycle_deletes_what_an_earlier_one_created() -> None:
    first = changes_of_cycle("w", 0)
    later = changes_of_cycle("w", LIFETIME_CYCLES)
    assert [change.write.api_key for change in later] == [
        ApiKey.CREATE_TOPICS,
        ApiKey.INCREMENTAL_ALTER_CONFIGS,
        ApiKey.CREATE_ACLS,
        ApiKey.DELETE_TOPICS,
        ApiKey.DELETE_ACLS,
    ]
    assert [change.write.api_key for change in first] == [change.write.api_key for change in later[:3]]
    assert first[0].write.body["topics"][0]["name"] == later[3].write.body["topic_names"][0]
    assert (
        first[2].write.body["creations"][0]["resource_name"]
        == later[4].write.body["filters"][0]["resource_name_filter"]
    )
