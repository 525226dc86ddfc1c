"""Translates the properties of a Java or librdkafka client into the section `cluster` of the sidecar's configuration.

Read `client_settings` first. `properties` reads the file, with `kcat_lines` if it is for librdkafka, and
`client_settings` fills a `translation` step by step.
`login_module` finds the login, with `jaas` and `system_properties`. `oauth_settings` and `kerberos_settings` translate
those two mechanisms. `client_options` judges the options that no step has taken.
"""
