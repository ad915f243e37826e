"""The mesh's UDP and TCP sockets, and its seeds."""
