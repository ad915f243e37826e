"""What `gossipsa init` does: survey the host, plan the changes, and apply them.

Start with `planner`, which turns a `survey` and the operator's `options` into a `plan`. Each `*_plan` module
contributes one part. `toml_edit` and `settings_edit` change single settings in existing files.
"""
