"""The metadata image: the state of the metadata log at one offset, as one immutable value.

Read `image` first. When a broker replays a batch, `serde` decodes each value into one of the `records`. `image` applies
the records to the parts below, and returns a new image that shares whatever has not changed.

    parts of an image    cluster, topics, configs, acls, quotas, scram, tokens
    whole images         snapshots
    shared by handlers   errors, topic_names, sorting
"""
