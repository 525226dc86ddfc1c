"""Metadata never goes back: chooses the broker for each gated read, and holds the read until there is one."""
