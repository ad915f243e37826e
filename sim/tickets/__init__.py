"""Simulates failover by ticket. Start at `cluster`, which runs the real client agent for each client."""
