"""What `gossipsa init` does: survey the host, plan the changes, and apply them."""
