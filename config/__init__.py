"""Typed configuration: reads YAML into immutable models, or reports errors with line numbers.

No module here opens a socket, runs an event loop or logs. Read `sidecar` first, which defines the keys, as `backend`
does for the backend. `load` takes a file through these steps, each of which reports `faults`:

    files                   reads the text
    document, syntax        parse the YAML, and keep the line of each key
    variables, home         replace `${NAME}` in values, and `~/` in paths
    retired                 rewrites the keys of earlier releases
    clients, frameworks     translate a client's or an application's file, if `cluster.command_config` names one
    validation, values      check each key; `redaction` keeps secrets out of the messages
    rules, backend_rules    check the keys against each other

The other modules:

    files that keys name    tls, file_patterns, cipher_suites, key_stores, jks, pkcs12, users
    reloads                 changes, weakening
    lists of the keys       keys, schema
    commands and library    cluster_arguments
    failed TLS and logins   origin, advice
"""
