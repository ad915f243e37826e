"""gossipsa: stateful failover for strongSwan gateways.

There are eight packages. Each imports only packages further down this list.

- `cli`: the `gossipsa` command, including the web page and the demo.
- `agent`: the client agent, which keeps NAT pinholes open and stores a ticket.
- `daemon`: runs the core with real sockets and a real clock; configuration, admin socket, metrics, `doctor`.
- `backends`: adapters to charon, the kernel and the network.
- `core`: all decisions, without IO: membership, replication, failover, service addresses and tickets.
- `wire`: encoding, authentication and encryption of the traffic between gateways.
- `ikev2`: IKEv2 messages and key derivation. It is independent of `wire`.
- `ipsec`: SAs, ESP, replay windows and lanes of sequence numbers.

Beside them:

- What programs see: `api`, and the schemas `status`, `findings` and `client_events`.
- What operators supply: `config_files` (settings), `key_files` and `file_kinds`.
- What all packages share: `identifiers`, `errors` and `plain_text`.

Start with docs/internals/architecture.md, then read `core.gateway`.
"""

import sys

# Any Python may have the package's directory in its PYTHONPATH.
if sys.version_info < (3, 15):
    raise ImportError(
        f"gossipsa needs Python 3.15, but this is {sys.version.split()[0]}. With the Debian package, run "
        "your program with `gossipsa-python`. docs/reference/applications.md has other ways"
    )

__version__ = "0.9.0"
"""The only definition of the version. The wheel and the Debian packages read it from here."""
