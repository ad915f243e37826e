"""gossipsa: stateful failover for strongSwan gateways.

There are eight packages. Each imports only packages further down this list.

- `cli`: the `gossipsa` command, including the web page and the demo.
- `client`: the client agent, which keeps NAT pinholes open and stores a ticket.
- `daemon`: runs the core with real sockets and a real clock; configuration, admin socket, metrics, `doctor`.
- `backends`: adapters to charon, the kernel and the network.
- `core`: all decisions, without IO: membership, replication, failover, service addresses and tickets.
- `wire`: encoding, authentication and encryption of the traffic between gateways.
- `ikev2`: IKEv2 messages and key derivation. It is independent of `wire`.
- `ipsec`: SAs, ESP, replay windows and lanes of sequence numbers.

The modules beside them hold shared definitions, such as `identifiers`, `errors` and `status`. `compat` keeps
the import paths of earlier releases working.

Start with docs/internals/architecture.md, then read `core.gateway`.
"""

from gossipsa import compat as _compat

__version__ = "0.4.0"
"""The only definition of the version. The wheel and the Debian packages read it from here."""

_compat.install()
