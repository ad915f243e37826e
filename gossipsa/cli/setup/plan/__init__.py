"""Surveys a host and plans the changes to its files, for the commands setup, init, enrol and join.

Start with `planner`, which turns a `survey` and the operator's `options` into a `plan`. `plan_view` prints
the result.

- Parts of the plan: `configuration_plan` (gossipsa.toml, starting from `new_configuration`), `charon_plan`,
  `pool_plan`, `many_clients`, `group_tables`, `track_plan`, `vrrp_plan`.
- Questions about charon: `plugins`, `restart`, `ha_cluster`.
- Editing one setting: `toml_edit` with `toml_layout` for gossipsa.toml, `settings_edit` for strongSwan.
"""
