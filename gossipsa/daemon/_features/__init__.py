"""What the daemon does beside failover. Each package is one feature."""
