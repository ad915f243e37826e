"""The `gossipsa` command line.

Start with `commands`, whose table names each command's module. In that module, `add_NAME` declares the help
and the flags, and the body follows. `system.leaving` is a short example.

To add a flag, edit `add_NAME`. To add a command, write such a module and add a row to the table. Then run
`make reference`. The manual page and shell completion are generated from the same declarations.

- `inspect`: status, doctor, members, clients, explain, history, events, check, rehearse, metrics.
- `operate`: drain, undrain, disconnect, addresses, verify.
- `setup`: setup, which combines the manual steps of the next two packages.
- `enrolment`: init, join, enrol, genkey, request.
- `authority`: authority, renew, trust, enrolled.
- `system`: run, restart, leave, notify, ha-guard, completion, client.
- `web`: page.
- `demo`: demo.

The commands share `command_parser` (help and usage errors), `common` (requests to the daemon, and output)
and `setup.plan` (changes to a host's configuration files).
"""

from gossipsa.cli.commands import main

__all__ = ["main"]
