"""Health tracking: checks whose failure moves the clients to a healthier gateway.

A check returns its problem in words, or an empty string if it passes. `core.tracking` decides what follows,
and `health` reports it.

- `track_watch` runs the checks in `settings`: `links` (interfaces and routes), ping, TCP, and
  the operator's command.
- `link_watch` runs a `link_check`, with a `RouterProbe`, on each of the `service_links`. It needs no
  settings.

To add a kind of check, give it a field in `settings`, and a line in `probes` in `track_watch`. Delays,
drain, status, events and metrics then apply to it.
"""
