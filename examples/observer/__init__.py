"""A second implementation of the mesh protocol, which shares no code with gossipsa. Start with README.md."""
