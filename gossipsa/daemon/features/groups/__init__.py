"""Reports address groups that a gateway could not place, or whose clients would have no traffic."""
