"""charon's control socket: the VICI protocol, its descriptions of SAs, and whether charon responds."""
