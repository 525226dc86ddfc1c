"""When to probe. `schedule.ProbeSchedule` takes every reason for a probe, and alone has probes sent.

    pace     while                                                   a position             the head
    wanted   a request waits for it                                  min_interval_ms        min_interval_ms
    relaxed  only writes wait, and for a later record                doubling, up to 60 ms
    active   somebody looks, or a broker that was given up is live   1 s                    1 s
    idle     nothing else                                            20 s, and `bursts`     45 s

`settings` has these intervals. `position_probes` and `head_tracker` apply them to the requests in flight, and lengthen
them where probes would burden the cluster. `late_probes` says what happens while a broker does not respond.
At any pace, `rounds` moves some of the probes right behind a head, to measure the lag. `recoveries` finds out
whether a late broker has recovered. `timing` keeps the sidecar's own delays out of the probes' times.
"""
