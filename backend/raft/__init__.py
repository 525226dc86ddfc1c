"""The metadata quorum: KRaft as a pure state machine, and the interfaces that the rest of the backend uses.

Record and snapshot types are type parameters. Uses no clock, event loop or socket.

Read `replica` first. For a proposal, `leading` appends the batch, and the replica returns `effects` that tell the
driver to store the batch. Each follower fetches the batch (`following`). Once a majority has the batch, `replication`
lets the high watermark advance.

    a replica's data       node, states, transitions, settings
    choosing a leader      elections, voting, pending_peers
    logs that differ       log_epochs, history, snapshots
    linearizable reads     reads
    seen from outside      interfaces, messages, batches, storage
"""
