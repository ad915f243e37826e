"""Reads and checks what operators write, with errors that name the place and the remedy.

- Files: `input_files` (size limits) and `config_table` (TOML).
- Values: `setting_checks` (ranges), `spellings` (addresses) and `seeds`.
"""
