"""Parses Kafka requests and responses, and rewrites them where that is necessary.

This package makes no routing decisions, and changes no session.

Read `disposition` first, which decides from a request's first bytes whether the core has to handle the request.
`requests` parses such a request, and `named` finds its topics and groups. `responses` parses the response, and uses
`addresses` to replace the brokers' addresses. `response_cache` saves that work when a broker repeats a response.

    what a response means         write_outcomes, deleted_topics, assignments
    how a connection is set up    versions, raw_tokens, login_refusal
"""
