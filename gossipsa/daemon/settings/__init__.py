"""What follows from the settings that `config` declares with the types in `declaration`.

`config_keys` lists every key. `reload` applies a changed file, and reports what has changed.
"""
