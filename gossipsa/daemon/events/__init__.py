"""Events: what they mean, and how they are logged.

- `event_catalogue` joins `mesh_events`, `client_events`, `host_events` and those of the features.
  `event_details` puts their details into plain words.
- `event_log` counts and formats events. `line_writer` writes them, to the log and to an `appended_file`.
- `takeover_progress` reports a running takeover.
"""
