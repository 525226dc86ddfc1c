"""Runs the sidecar's core under a virtual clock, and compares the core's state with the truth.

Read `world` first, which runs the `scenario` of one seed. The `application` has its `clients` send `requests`. The
`driver` reports each request to the core, and executes the actions on `links` to the `brokers`.

    the cluster              metadata_log, suspending_log, registrations, checks, write_errors, faults
    brokers with state       images, changes, controller, loader, answers, writers, listing_faults
    the driver's parts       channels, probes, heads, identities, fast_reads
    judging a run            observer, invariants, *_invariants
    testing the invariants   bugs, *_bugs
    time and output          clock, trace
    other simulations        jobs, monitoring, quorum, whole (CONTRIBUTING.md)
"""
