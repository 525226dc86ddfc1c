"""The read-only view for operators: health, metrics, JSON reports and log lines.

Read `server` first. When a hold ends, the driver passes the core's action `Released` to `timings`, which adds to the
`counters`. At a scrape, `metrics` exports those numbers. The alerts in deploy/monitoring select by the labels' values.

    JSON routes    reports, token_page; the sentences of `/recent` come from `core.exchanges.recent_words`
    status page    page
    log lines      request_log, log_throttle, unknown_apis
"""
