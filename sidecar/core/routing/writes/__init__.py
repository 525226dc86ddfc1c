"""When a metadata write returns, the change can be used.

The controller commits a write, and each broker applies the write later. One client has to wait for that: normally the
writer, and during a bulk job the first client that uses the change. That is ``write_barrier: auto``, the default; with
``on_use``, the writer never waits. Two records decide who waits:

    `write`       what one write names, and at which brokers the write is proven
    `use_table`   when each client first used a topic, group, transactional id or user

Read `write_barrier` first. `sidecar.core` defines the terms, except for these:

    series           the writes of one client id, with pauses of at most `bulk_jobs.GAP_MS`
    bulk job         a series that has spent `bulk_jobs.BULK_MS`, and most of its duration, waiting for brokers

A write is *proven* at a broker once the broker shows a later record of the metadata log, or passes a *check*: a
harmless request for the written object (`broker_checks`). Which brokers there are is taken from a list at or after
the write (`cluster.broker_lists`). Until a write is proven at all brokers in that list, the write is

    held       `write_barrier` keeps the response from the writer
    pending    the response has left; the write is listed in `pending_writes`, and `uses` of its names wait
    expired    ``wait_timeout_ms`` has passed, and late brokers are in `given_up_brokers`; only `final_wait` still waits

An example, in which broker 3 is a second late:

1. A script creates topics one by one. The barrier holds each response until broker 3 has the topic.
2. After ten seconds of that, `bulk_jobs` reports a bulk job. The response for "orders" leaves at once, and the write
   becomes pending. The next head, 41, gives the write its offset.
3. A consumer commits "payments" at broker 3. No pending write names that topic, so the commit is forwarded.
4. The consumer commits "orders". The use table says that this is a first use, so the commit waits.
5. Broker 3 shows offset 41, and passes the check for "orders". The commit is forwarded. A script whose writes are used
   is no bulk job, so its next write is held again.

Topics can also appear without a write of a client: `leader_waits` and `coordinator_waits` hold the responses that first
show such a topic. On a cluster that hides its head or its positions, `write_searches` finds the proofs.
`unapplied_writes` covers the group coordinators, which are the last to learn of new and deleted topics.
`unlisted_brokers` ends a hold before the client drops its connection to a broker that has left.
"""
