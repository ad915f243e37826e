"""The events that the daemon reports, and their log."""
