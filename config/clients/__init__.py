"""Translates the properties of a Java or librdkafka client into the section `cluster` of the sidecar's configuration.

Read `client_settings` first. `file_kinds` refuses an application's file. `properties` reads a client's file, and uses
`kcat_lines` if the file is for librdkafka. `client_settings` then translates the properties in several steps, and keeps
its state in a `Translation`. `unused_protocols` warns of a secure protocol that the sidecar does not use.
`login_module` finds the JAAS login module, with the help of `jaas` and `system_properties`. `oauth_settings` and
`kerberos_settings` translate those two SASL mechanisms. `client_options` decides whether an option that no step has
translated is ignored or refused.
"""
