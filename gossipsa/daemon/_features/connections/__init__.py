"""Linux's connection tracking table: its netlink messages, its sockets and its settings."""
