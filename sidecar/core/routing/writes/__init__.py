"""A change can be used when its call returns: holds its response, or its first use, until brokers act upon it."""
