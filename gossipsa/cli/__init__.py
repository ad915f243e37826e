"""The `gossipsa` command line.

Start with `commands`, which lists each command with the module that implements it. `command_parser`,
`help_texts` and `completion` provide the help. Commands that talk to the running daemon go through `asking`.

- Setup: `init` (with the package `host_setup`), `join`, `gateway_key`, `checking`, `ha_guard`.
- The authority: `authority_commands`, `issuing`, `authority_key_file`, `issued_identities`.
- The daemon's life cycle: `running`, `restarting`, `leaving`.
- Inspection: `status`, `members`, `clients`, `explain`, `events`, `rehearse`, `doctor`, `metrics`, and `page`
  (with the package `web`).
- Operations: `draining`, `addresses`, `real_rehearsal`, `trust`, `renew`.
- Others: `client` (the client agent), and the package `demo`.
"""

from gossipsa.cli.commands import main

__all__ = ["main"]
