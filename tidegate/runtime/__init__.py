"""General code that the servers, the commands and the library share. It imports no other package of Tidegate.

Nothing here knows Kafka's protocol.

- `http_server` and `free_ports` help to run servers.
- `daemon_thread` and `private_loop` run work in other threads. `unpatched` provides a clock that a program's tests
  cannot freeze, and `uwsgi` detects the process in which no thread may run.
- `stderr_queue` writes to standard error without blocking. `printable` and `printable_console` escape control
  characters, so that a name from a client or a broker cannot control the terminal.
- `required_guarantee` compares a reported guarantee with a required guarantee. Both the sidecar and the commands that
  only query a sidecar use it.
"""
