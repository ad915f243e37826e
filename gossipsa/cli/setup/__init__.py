"""`gossipsa setup`: one command for each gateway, built from `init`, enrolment keys and `join`.

`command` selects one of four procedures: `gateway` sets up this host, `invitation` prints the command for
other hosts, `revocation` removes a gateway or the first gateway's authority, and `undo` reverses the setup.
The daemon knows nothing of this package.

- Planning: `proposal` (options), `addresses`, `address_plan`, `pools` (virtual IPs), `keepalived`,
  `strongswan_edits`, `precautions`, and the package `plan`.
- Refusing harmful plans: `address_checks`, `own_address`, `public_address`, `charon_warnings`.
- Applying: `terminal` asks for consent, `backup` writes the files, `switch_over` restarts the services.
- Testing the result: `trial_move`, `verification`.
- Going back: `undo_files` and `reversal` for files, `host_state` for addresses and guards.
- The mesh: `authority` (its two keys), `secret` (what an invitation carries), `mesh` (the other gateways).
"""
