"""Ends sessions for `gossipsa disconnect`, and stores the ended ones across restarts."""
