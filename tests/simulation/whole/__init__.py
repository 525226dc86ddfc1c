"""The whole sidecar, with default settings, before the real backend and beside direct clients, in simulated time.

    python -m tests.simulation.whole 17            prints what happens in seed 17
    python -m tests.simulation.whole 0-99          lists the seeds that fail
    python -m tests.simulation.whole --minutes 30  the same for new seeds, for so much processor time

Seeds from 1300 on also have logins, saturated brokers, and clusters that are formatted again. From 2200 on, brokers
have names, hosts and DNS fail too, and producers start at the bootstrap port all the time, each beside a direct twin.
From 1 200 000 000 on, most producers leave that port and pipeline, as librdkafka does, and brokers are steadily late.
From 2 400 000 000 on, an operator's tool asks stuck and late brokers for their log directories and configs.
From 2 700 000 000 on, that tool also alters a config of each broker, and reads that config.
Seeds from 3 000 000 000 on are of another kind, with producers that have backlogs: see the package `producers`.
Seeds from 4 000 000 000 on judge the exit code of `run -- COMMAND`: see the package `commands`.

    run.py         what all kinds of seeds share
    world.py       draws a seed's weather, and runs the rest
    network.py     sockets and lookups in memory; environment.py replaces clocks and random numbers
    tcp.py         sockets with bounded buffers and resets, and the stop of the sidecar alone
    cluster.py     the brokers and controllers; hosts.py has their names and IP addresses
    faults.py      what happens to them
    clients.py     clients that know the brokers; starts.py has those that bootstrap, logins.py their SASL
    oracles.py     the verdict; excuses.py says how much longer than its twin a start may take
    start_bugs.py  patches that the oracle for starts has to notice
    scene.py       the same cluster and sidecar for tests with a script

Only clocks, random numbers, sockets and DNS are replaced. No oracle looks at what the sidecar believes.
"""
