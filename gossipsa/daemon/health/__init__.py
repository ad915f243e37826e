"""The health summary that `status`, `doctor`, the web page, the metrics and the alert rules share.

`summary.assess` derives it from gateways' statuses, without IO. It collects reasons from `gateway_reasons`
(with `refusal_reasons`), `client_reasons`, `outcome_reasons` and each feature's `health`. `terminal_view`
formats the result. `watch` runs in the daemon, and adds to the status what the core does not know.
`faults` picks out the findings that break traffic or logins, and `mesh_faults` keeps those of other gateways.

To add a reason, yield it from one of those modules. If none of the `conditions` fits, add one there.
"""
