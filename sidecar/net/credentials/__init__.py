"""TLS and SASL towards the brokers, for the sidecar itself and for clients whose reads are routed.

Read `access` first, which gives a new connection its TLS context and credentials. `sasl` then performs the login.
`identities` watches the logins of clients, so that a channel can repeat a client's login, or use the sidecar's for a
SCRAM client of the same user (`shared_login`).

    passwords                secret_file
    rejected logins          login_attempts
    OAuth tokens             token_renewal, token_sources, token_endpoint, aws_tokens, jwt
    Kerberos                 kerberos, gss
    clients' certificates    client_certificates
"""
