"""The comparison of records: what client libraries lose, duplicate, reorder and fail under events, on both routes.

`cells.py` has the table, `events.py` what happens, `counts.py` the verdict, and `run.py` puts them together.
"""
