"""The tables of metadata records and control records, grouped by subject."""
