"""Client connections: listeners, requests, responses, and draining.

A `listener` has a `port` for each broker, where the `acceptor` creates a `Client` for each connection. Read
`connection` first. Four objects serve one connection, call each other, and share one `Relay`, which has the bytes:

    connection.Client            the client's socket, and whether that socket is read
    dispatcher.Dispatcher        the current request, and whether the relay is suspended at that request
    upstream.Upstream            the broker's socket, and why that socket is paused
    ending.Ending                the lifecycle state and its timer, such as `half_close` or `postponement`

The relay passes a gated read to the dispatcher, which reports the read to the driver. The driver later calls
`Client.send_upstream`. The response takes the same way, and leaves through `Client.deliver`.

    ports                   extra_ports, state_file, sockets
    admission               connection_limit
    ending all clients      drain (a shutdown), hand_over, slow_changes and quiet_closer (an upgrade)
"""
