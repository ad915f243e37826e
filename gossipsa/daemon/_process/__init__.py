"""The daemon as a process: systemd, hardening, memory and restarts."""
