"""What the servers, the commands and the library all stand on. Knows nothing of Kafka, or of any other package of ours.

serving             http_server, free_ports
threads and loops   daemon_thread, private_loop, and `unpatched` for the clock that a program's tests may freeze
output              stderr_queue; `printable` and `printable_console` keep names from controlling the terminal
missing packages    install_advice
checks              required_guarantee, which the sidecar and the commands that only ask a sidecar share
"""
