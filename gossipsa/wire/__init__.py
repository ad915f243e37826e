"""Encoding, authentication and encryption of the traffic between gateways. This package does no IO.

docs/internals/protocol.md specifies the formats. Start with `sessions` for the transport, or with `keyring`
for the trust model.

- Encoding: `codec`, `text_form`, `relayed`.
- Trust: `identity`, `trust`, `authority`, `enrolment`, `enrolment_key`, `keyring`, `calendar`.
- Keys: `gateway_keys`, `key_pair`, `signing`.
- First contact and handshakes: `introduction`, `handshake`, `greetings`, `noise`, `hybrid`, `capabilities`.
- Sessions: `sessions`, `conversation`, `channel`.

To seal is to encrypt and authenticate; to open is to verify and decrypt. `boot` is the instance ID of one run
of a daemon.
"""
