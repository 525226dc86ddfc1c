"""Stores a node's metadata log, snapshots, quorum-state and meta.properties in Kafka's own file formats.

All calls block, and only one thread may call at a time. This package uses no clock, event loop or socket, and makes no
decisions for the quorum. Synced data survives a crash. Damaged data is reported, and is never returned.

We make four additions, which Kafka ignores. The files `recovery-point` and `high-watermark` say how far the log was
synced and committed. `quorum-state` has a checksum, and the header of a snapshot has a tagged field.

Read `storage` first. It passes an append to `log`, which writes the batch to the last of its `segments` on a `disk`. At
the next start, the segments are read with `scan`. `recovery` then uses the `recovery_point` to distinguish a write that
a crash has interrupted from damage.

    the other files      snapshots, quorum_state, leader_epochs, meta_properties
    real or in memory    files, memory_disk
    a whole cluster      data_dir, history, restore
    faults               errors
"""
