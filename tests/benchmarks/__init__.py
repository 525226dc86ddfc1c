"""The benchmarks, each of which says in its docstring what it measures.

Read `proxy_cost` first. Its `peers` send `exchanges` over several `routes` in alternating `rounds`, and `report` makes
the tables. These modules also only serve the benchmarks:

    brokers          stub_cluster, changing_cluster, kafka_topics
    processes        processes, relay
    jobs of `bulk`   bulk_jobs, bulk_loops
    parts of `wide`  wide_programs, wide_jobs, wide_pairs, wide_runs, wide_clusters
"""
