"""The commands that issue and distribute mesh identities and trust lists.

- On the authority's machine: `authority_commands` lists the subcommands and has init. The others are in
  `issuing` (admit, issue, renew), `trust_changes` (revoke, rotate, end-upgrade), `enrolment_keys` and `show`.
- The authority's files: `authority_key_file` and `passphrases` for its key, `issued_identities` for what it
  has signed, and `known_places` for the gateways' addresses.
- On a gateway: `renew`, `trust` and `enrolled`, each with the command of that name.
"""
