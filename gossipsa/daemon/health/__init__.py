"""The health summary that `status`, `doctor`, the web page, the metrics and the alert rules share. No IO.

Start with `summary.assess`. It collects reasons from `gateway_reasons` and `client_reasons`; `conditions`
gives each reason its severity, and `terminal_view` formats the result.
"""
