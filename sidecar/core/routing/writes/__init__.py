"""When a metadata write returns, the change can be used.

The controller commits a write, and each broker applies the write later. One client has to wait for that: normally the
writer, and during a bulk job the first client that uses the change. That is ``write_barrier: auto``, the default; with
``on_use``, the writer never waits. Two records decide who waits:

    `Write`       what one write names, and at which brokers the write is proven
    `UseTable`    when each client first used a topic, group, transactional id or user

Terms, also used in the rest of `routing` and in `sessions.bounds`:

    head             the last committed offset of the metadata log
    position         the offset of a broker's metadata image. The broker *shows* all records up to that offset
    applied          in force at a broker (ACLs enforced, logs created), which comes after shown; also *effective*
    probe            the sidecar's own request for the head or for a position; a *view* has the latest results
    incarnation      a number that changes whenever a broker may have restarted
    event            one input to the core, handled in one *turn*; "the event of X" is its sequence number (`Seq`)
    session          the clients that see each other's writes and reads; by default all clients of the sidecar
    token            an offset that a client passes in, in a request header (KIP-1243's ConsistencyState) or by HTTP
    bound            the offsets that a broker must have reached to answer a read, or to prove a write
    promise          a part of a bound whose offset is still unknown, until a later probe *resolves* the promise: a
                     probe of the head for a promise *on the head*, of one broker for a promise *on that broker*
    reset            the metadata log was replaced, so all known offsets are invalid
    exchange         a client's request and its response
    channel          a connection to a broker; a client's *upstream* is the channel to the client's own broker
    driver, relay    the I/O code around the core; the relay forwards *plain* requests, which are never rerouted
    name             a topic, group, transactional id or user in a request
    use              a request whose result depends on the metadata of its names, such as a login, commit or produce
    running client   a connection that has sent a request that only producers and consumers send
    refresh          a running client's Metadata request for topics that the client has asked for before
    stall            produce or fetch waits behind a read or a held response; limited by ``stall_limit_ms``
    series           the writes of one client id, with pauses of at most `bulk_jobs.GAP_MS`
    bulk job         a series that has spent `bulk_jobs.BULK_MS`, and most of its duration, waiting for brokers
    given up         a broker that writes and uses no longer wait for, because the broker was down or too late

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
`overlapping_writes` covers the group coordinators, which learn late of topics that are created at the same time.
"""
