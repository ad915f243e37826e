"""Tickets: encrypted client state, stored by the client agent, that allows a failover without a replica.

Start with tickets.py, which routes the inputs. See docs/internals/tickets.md for the design.

- On the owner: issuing, ticketed_clients.
- On a standby: given_keys, resuming, awaited_keys.
- Detecting two owners in a mesh without copies: newcomers.
"""
