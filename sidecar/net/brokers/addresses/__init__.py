"""The names of brokers, and the IP addresses at which brokers are dialled."""
