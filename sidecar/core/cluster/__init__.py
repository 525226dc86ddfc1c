"""What the sidecar knows about the Kafka cluster: the brokers, their metadata offsets, and the end of the metadata log.

The sidecar finds out with its own requests, which are called probes. ApiVersions returns a broker's metadata offset
(``position`` in identifiers). DescribeQuorum returns the log head, which is the last committed offset of the metadata
log (``head`` in identifiers). This package knows nothing about clients.

Read `view` first, which has the values that routing uses, and then `state`. Each probe goes through three steps:

1. `probes` decides that the probe is due, and adds one of the `actions`.
2. The I/O code sends the request, and reports the response as one of the `events`.
3. `state` applies the rules of the modules below, and publishes a new `View`.

    which brokers exist                   membership, address_book, roster, broker_lists
    a broker's metadata offset            positions, offset_validator, obstacles
    the log head                          head, leadership, followers, tentative, still_log
    state that belongs to one log         known_log
    how busy a broker is                  load, response_times
    how far a broker is behind            lateness
    whether a broker has applied a write  checks
    explanations for users                support, guarantee, error_names
    whether new connections work          new_connections, certificate_expiry
    `tidegate lag` and `tidegate wait`    survey, delays, catching_up, topic_readiness
    identifiers                           ids
"""
