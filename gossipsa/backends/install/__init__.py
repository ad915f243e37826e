"""The procedures that carry out the core's effects on clients, in the kernel and the IKE daemon.

Start with `client_installer`. The order of its steps keeps ESP sequence numbers unique.

- Procedures: `client_installer` (install, activate, remove), `client_keeper` (recovery after a restart),
  `client_checker` (eligibility), `sequence_number_fence` and `replay_windows` (SAs in use),
  `abandoned_imports` (blocks that outlast a rollback).
- Clients that the kernel carries before the IKE daemon has them: `kernel_only`, `deferred_imports`.
- Calls to the kernel and the IKE daemon: `backends`, `client_runtime`.
- Calculations and bookkeeping: `client_parts`, `packet_limits`, `served_clients`, `shared_use`.
"""
