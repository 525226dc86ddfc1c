"""Turns logins, metadata writes and refused reads into the events of the audit log (docs/reference/audit-log.md).

Bytes in, values out. Knows nothing of files and clocks, and passes on only what it names: no password, HMAC or config
value is ever copied.
"""
