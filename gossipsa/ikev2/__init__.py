"""The subset of IKEv2 that a standby needs to continue an IKE_SA: messages, keys and the liveness probe.

Start with `message`, which builds on `header`, `payloads`, `notify` and `registry`. `keymat`, `prf` and
`sa_keys` derive keys. The other modules each serve one purpose, such as `liveness` and `nat_detection`.

The package uses no IO, clock or randomness: IVs, nonces and SPIs are arguments. Parsing is strict, and raises
only `errors.IkeMessageError` and its subclasses.
"""
