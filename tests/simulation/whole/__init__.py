"""The whole sidecar, with default settings, before the real backend and beside direct clients, in simulated time.

    python -m tests.simulation.whole 17            prints what happens in seed 17
    python -m tests.simulation.whole 0-99          lists the seeds that fail
    python -m tests.simulation.whole --minutes 30  the same for new seeds, for so much processor time

Seeds from 1300 on also have logins, saturated brokers, and clusters that are formatted again.

Only clocks, random numbers and sockets are replaced. No oracle looks at what the sidecar believes.
"""
