"""`tidegate changes`: reads the metadata log of a Kafka cluster, and says in words what changed.

    observer     fetches from the active controller, whichever that is
    metadata_log the requests, and what their responses say
    entries      committed batches to records
    transactions metadata transactions as a unit
    words        records to text and JSON; `names` and `broker_configs` have what that needs to know
    following    all of it in order, from an offset on
    arrivals     when each broker had a change
    watching     asks the brokers for their positions

Only `observer`, `following` and `watching` use the event loop.

Read `following` first; a record passes from `observer` to `words`, and becomes part of a `change`.
`texts` formats times, numbers and lists.
"""
