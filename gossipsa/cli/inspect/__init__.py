"""The commands that report on a gateway or the mesh.

- `status`, with `status_view` and `brief_status` for its text, `readiness` for --ready, and `safe_stop`.
- `explain`, with `found_client` to merge the gateways' answers and `client_account` to word them.
- `events`, with `event_stream` to poll the mesh.
- One module each: `checking`, `clients`, `doctor`, `history`, `members`, `metrics`, `rehearse`.

The web page uses some of these modules too. Only rehearse --for-real changes anything: see `operate`.
"""
