"""The web page of the mesh. Like the commands, it gets its data from a daemon's admin socket."""
