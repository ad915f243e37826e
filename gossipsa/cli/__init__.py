"""The `gossipsa` command line.

Start with `commands`, whose table names each command's module. In that module, `add_NAME` declares the help
and the flags, and the body follows. `_system.leaving` is a short example.

To add a flag, edit `add_NAME`. To add a command, write such a module and add a row to the table. Then run
`make reference`. The manual page and shell completion are generated from the same declarations.

- `_inspect`: status, doctor, members, clients, explain, history, events, check, rehearse, metrics.
- `_operate`: drain, undrain, disconnect, addresses, verify.
- `_setup`: setup, which combines the manual steps of the next two packages.
- `_enrolment`: init, join, enrol, genkey, request.
- `_authority`: authority, renew, trust, enrolled.
- `_system`: run, restart, leave, notify, ha-guard, completion, client.
- `web`: page.
- `demo`: demo.

The commands share `command_parser` (help and usage errors), `_common` (requests to the daemon, and output)
and `host_setup` (changes to a host's configuration files).
"""

from gossipsa.cli.commands import main

__all__ = ["main"]
