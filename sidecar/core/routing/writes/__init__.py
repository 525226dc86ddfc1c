"""Makes sure that clients can use a metadata change, such as a new topic, as soon as the write has returned.

The controller commits a write, and each broker applies the write later. Some client has to wait for the brokers.
With ``write_barrier: auto``, the default, the writer waits, unless that would make its other calls fail
(`client_limits`). In that case, and with ``on_use``, the first client that depends on the change waits instead. Two
modules store the facts that decide who waits:

    `write`       which topics and other resources a write changes, and which brokers are known to have the write
    `use_table`   when each client first used a topic, group, transactional id or user

Read `lifecycle` first, which has the states of a write, and then `write_barrier`. `sidecar.core` defines most terms.
This package adds two:

    series           consecutive writes of one client id, with pauses of at most `bulk_jobs.GAP_MS`
    bulk job         a series that has waited for brokers for `bulk_jobs.BULK_MS`, and for most of its duration

A write is *confirmed* at a broker (identifiers say "proven") once its metadata offsets show that it has applied
the write, or once it passes a *check*. A check is a request that asks for the written object and changes nothing
(`broker_checks`). It counts only if no older object can pass it (`valid_checks`, with facts from `sent_writes` and
`absence`). The list of brokers must be at least as recent as the write (`cluster.broker_lists`).

While a write is *held*, the writer waits. While it is *pending*, the requests that depend on it wait (`uses`). After
``wait_timeout_ms`` it is *expired*, the late brokers are in `given_up_brokers`, and only `final_wait` still waits.

In this example, broker 3 applies each change a second late:

1. Java's admin client creates topics one by one. The barrier holds each response until broker 3 has the topic.
2. After ten seconds, `bulk_jobs` reports a bulk job. The response for the topic "orders" is sent at once, and the write
   becomes pending. The next DescribeQuorum finds the head of the metadata log at 41, which becomes the write's offset.
3. A consumer commits offsets of "payments" at broker 3. No pending write changes that topic, so the commit is
   forwarded.
4. The consumer commits offsets of "orders". The use table says that the consumer has not used this topic before, so the
   commit waits.
5. Broker 3 reaches offset 41, and passes the check for "orders". The commit is forwarded. A series does not count as a
   bulk job if clients use its changes, so the response to the admin client's next write is held again.

The other modules handle special cases:

- Topics can also appear without a client's write. `leader_waits` and `coordinator_waits` hold the responses that first
  tell a client of these topics. If a listing of all topics is not held, `early_listings` delays the first request for
  such a topic.
- `write_searches` confirms writes on a cluster that does not report the log head or the brokers' metadata offsets.
- `final_wait` delays the sidecar's exit. `unfound_writes` keeps the unconfirmed writes for it, `final_checks` builds
  their checks, and `verdict` and `doubts` decide the exit code.
- `old_logs` remembers the brokers that may still append records to the logs of a deleted topic, in a table of
  `unapplied_deletions`. `open_deletions` keeps a topic from being created automatically while it is being deleted.
- `unlisted_brokers` releases a held response before the client closes its connection to a broker that has left.
"""
