"""The decisions of the sidecar, as a state machine: events in, actions out. No socket, clock, thread or random number.

From top to bottom, each importing only what is below it: `sidecar` takes the events; `routing` chooses a broker or
holds the read; `messages` reads and rewrites requests and responses; `exchanges` keeps the order of a connection;
`sessions` knows what clients have seen; `cluster` knows the brokers. Beside `routing`, `audit` says what clients did.

The users' glossary (docs/guarantee.md, "Terms") defines head, position, probe, live, late, overloaded, given up,
visible, effective, session, running client and gated read. The core adds these terms:

    shows, applied   a broker *shows* the records that are visible there, and has *applied* those that are effective
    view             the latest results of the probes
    incarnation      a number that changes whenever a broker may have restarted
    event            one input to the core, handled in one *turn*; "the event of X" is its sequence number (`Seq`)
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
    refresh          a running client's Metadata request for topics that the client has asked for before
    stall            produce or fetch waits behind a read or a held response; limited by ``stall_limit_ms``
"""
