"""Turns the options that a program has for its brokers into the options of a client that uses a factory's sidecar.

    the program's options ──> reading ──> ClientOptions ──> rules, brokers ──> the copy that the library gets
                                 ^              │                 ^
                             dialects           └──> sidecar ──> fingerprints

`dialects` has each library's names. `reading` finds brokers, TLS and login under those names, and writes the copy.
`brokers` and `rules` refuse a client that the sidecar would connect in another way than the client asks for. They
compare `fingerprints`, so two spellings of one setting are equal.

The meaning of each TLS and login setting belongs to `tidegate.config`, which gets the settings under librdkafka's
names. That package is slow to import, so it is only imported when two clients' options are spelt differently.
No message has the value of an option, which may be a secret.
"""
