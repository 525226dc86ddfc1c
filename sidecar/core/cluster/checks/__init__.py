"""Defines checks, which are requests that change nothing and whose responses show whether a broker has a metadata
change.

`routing.writes` sends the checks. `write_table` has a row for each kind of write, with its checks from `write_checks`,
its objects from `written_objects`, and its rule from `older_objects`. `topic_checks` builds the requests about
partitions.

`known_topics` finds the new topics in a Metadata response, whose leaders have to be checked.
`topic_matching` quickly skips the topics that are already known.
"""
