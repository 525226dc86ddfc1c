"""A client's own connection to its broker."""
