"""How a client is told where its gateway is."""
