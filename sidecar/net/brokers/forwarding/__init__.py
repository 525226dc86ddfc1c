"""A client's own connection to its broker.

`upstream` owns the socket, and every reason to pause it (`Pause`); `net.clients` pauses and resumes for the reasons
that concern the client. `reauthentication` renews the login, and `responses` passes the responses to the core.
"""
