"""The failover history.

No gateway sees a whole failover: the old owner knows the cause of a drain, and each new owner knows its own
clients. The `recorder` of every gateway therefore writes an account of its part. The `ledger` stores all
gateways' accounts, which `task` exchanges, and `entries` joins those that belong together. Lost
clients are counted from `client_counts`, and `serving_mark` reveals a failure that no gateway outlived.
"""
