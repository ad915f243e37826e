"""What the commands share.

- `asking`: requests to the daemon, --config and --json. Every start loads it, so keep its imports few.
- `mesh_answers`: the reply to a request that goes to all gateways.
- Output: `text_table` (tables and colours), `times`, `outcomes`, and `advice` (hints on standard error).
"""
