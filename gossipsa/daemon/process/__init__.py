"""The daemon as a process.

- Start: `hardening` protects the keys in memory, `collector` tunes garbage collection, and `supervisor`
  speaks to systemd.
- Restart in place: `graceful_restart`, `pidfd` and `main_pid`, and `shared_ha_socket` where there is no
  systemd.
- `version` names the release.
"""
