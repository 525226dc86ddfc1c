"""How far brokers are behind. Four questions, whose answers cannot be derived from each other:

    lag            how many records does a broker lack, and for how long?            from the head
    delays         how long after the first broker does it usually show a change?    from the first broker
    write_delay    how long did this write take to reach the last broker?            from its acknowledgement
    recent_heads   what should a broker have had a timeout ago?                      from the head

A broker that is *late* has a delay, and is still waited for. One that lacks what it should have had
``wait_timeout_ms`` ago is *overdue*; `routing.writes.given_up_brokers` acts on that. The first three only report.
`timeline` records when offsets became known, and `reported_lag` keeps the reported lag from contradicting the delay.
"""
