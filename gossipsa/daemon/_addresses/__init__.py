"""The host's mesh, IKE and service addresses."""
