"""Handles the connections of Kafka clients: accepts them, passes on their requests and responses, and closes them.

A `listener` has a `port` for each broker. At each port, the `acceptor` creates a `Client` for each new connection. Read
`connection` first. Four objects serve one connection. They call each other, and share one `Relay`, which moves the
bytes:

    connection.Client            the client's socket, and whether that socket is read
    dispatcher.Dispatcher        the current request, and whether the relay is suspended at that request
    upstream.Upstream            the broker's socket, and why that socket is paused
    ending.Ending                the lifecycle state and its timer, such as `half_close` or `postponement`

The relay passes a gated read (a metadata read) to the dispatcher, which reports the read to the driver. The driver
later calls `Client.send_upstream`. The response also goes through the dispatcher and the driver, and `Client.deliver`
sends it to the client.

The other modules:

    ports                   extra_ports, state_file, sockets
    admission               connection_limit
    deleted topics          old_log_guard, retry_order
    closing all clients     drain (for a shutdown); hand_over, slow_changes and quiet_closer (for an upgrade)
"""
