"""`gossipsa setup`: one command for each gateway, built from `init`, enrolment keys and `join`.

`command` selects one of three procedures: `gateway` sets up this host, `invitation` prints the command for
other hosts, and `revocation` removes a gateway or the first gateway's authority. The daemon knows nothing
of this package.

- Planning: `proposal` (options), `pools` (virtual IPs), `from_keepalived`, `strongswan_edits`.
- Applying: `terminal` asks for consent, `backup` writes the files, `verification` tests the result.
- The mesh: `authority` (its two keys), `secret` (what an invitation carries), `mesh` (the other gateways).
"""
