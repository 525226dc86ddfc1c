"""Finds out the cluster id and the list of brokers, and keeps them up to date.

`description` asks one broker, and `discovery` repeats that request periodically. `bootstrap_watch` notices when a
bootstrap server starts to lead to a new cluster. `load_balancers` helps it where DNS does not reveal the move.
"""
