"""The connections that watch each broker. `broker_monitor` has a `broker_probe` for each; read these first.

whether a client may connect     admission
an overdue probe                 probe_trial
clients at a former address      other_addresses, common_position
which ports refuse               reachability
"""
