"""Mesh membership and failure detection: SWIM with Lifeguard, as a state machine without IO.

This package knows nothing about clients or SAs. Start with `swim.Swim`, then read `failure_detection`.
docs/internals/membership.md has an overview and maps memberlist's names to these modules.

- Interface: `swim`, `settings`, `outputs`, `messages`, `credentials`.
- State: `node` (connects the components), `member` (the member table), `coordinates`.
- Failure detection: `failure_detection`, `probe`, `targets`, `suspicion`, `reachability`.
- Updates: `claims` (validation), `refutation`, `dissemination` (gossip), `anti_entropy`.
- Joining and healing partitions: `reconnect`. Rate limits: `token_bucket`.

An instance is one run of a daemon; its ID is called `boot`. A claim is an `Update` about a member. An
accusation is an update of state SUSPECT, or of state FAILED (a declaration that the member is dead). It
carries testimonies, each signed by a witness whose own probe of the member failed. A live member is alive or
suspected.
"""
