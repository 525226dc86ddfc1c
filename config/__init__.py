"""Reads the YAML configuration into immutable, typed models, or reports its errors with line numbers.

No module here opens a socket or runs an event loop. Read `sidecar` first, which defines the keys of the sidecar.
`backend` defines the keys of the backend. `load` takes a file through these steps, and each step reports its errors as
described in `faults`:

    files                   reads the text
    document, syntax        parse the YAML, and keep the line of each key
    variables, home         replace `${NAME}` in values, and `~/` in paths
    clients                 translates a Kafka client's properties, if `cluster.command_config` names a file
    validation, values      check each key; `redaction` keeps secrets out of the messages
    rules, backend_rules    check the keys against each other
    blanks                  refuses a key without a value, if that would switch a protection off

The other modules have these jobs:

    read the files that keys refer to               tls, file_patterns, cipher_suites, key_stores, jks, pkcs12, users
    compare configurations for a reload             changes, weakening
    list the keys                                   keys, schema
    convert arguments of commands and the library   cluster_arguments
    give advice if TLS or a login fails             origin, advice
"""
