"""A node's files, in Kafka's own formats: the metadata log, snapshots, quorum-state, meta.properties.

Plain blocking calls, one thread at a time; nothing here knows a clock, a loop or a socket, and nothing decides. Carries
out what the quorum orders; what it has synced is there after a crash, and what is damaged is named, never served.

Kafka ignores our four additions: `recovery-point` and `high-watermark`, which say how far the log was synced and
committed, a checksum in `quorum-state`, and a tagged field in the header of a snapshot.

Read `storage` first. An append goes from there to `log`, which writes the batch to the last of its `segments` on a
`disk`. At the next start, `recovery` reads the segments with `scan`, and uses the `recovery_point` to tell an end that
a crash has torn from damage.

    the other files      snapshots, quorum_state, leader_epochs, meta_properties
    real or simulated    files; memory, memory_disk
    a whole cluster      data_dir, history, restore
    faults               errors
"""
