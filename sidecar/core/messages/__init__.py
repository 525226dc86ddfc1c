"""Reads requests and responses, and rewrites them where they must change.

Knows nothing of routing and sessions.

Read `disposition` first, which says from a request's first bytes whether the request is gated. `requests` reads a gated
request, and `named` finds its topics and groups. `responses` reads the response, and has `addresses` replace the
brokers' addresses. `response_cache` saves that work when a broker repeats a response.

    what a response means    write_outcomes, assignments
    a connection's setup     versions, raw_tokens, login_refusal
"""
