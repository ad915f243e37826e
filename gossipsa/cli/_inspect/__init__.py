"""The commands that report and change nothing."""
