"""What survives a restart.

`state_files` reads and writes the files, and `state_keeper` does the writing in a thread. `roster` decides
which gateways are remembered. `restart_store` keeps the records of own clients in `locked_memory`.
"""
