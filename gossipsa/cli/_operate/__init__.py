"""The commands that move clients or test failover."""
