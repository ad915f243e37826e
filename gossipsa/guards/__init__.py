"""Keeps traffic between the clients of one gateway off the default route after they have been separated."""
