"""What the commands share: requests to the daemon, and formatting."""
