"""Routes and routing rules: those that lead to clients, and the guards against cleartext leaks."""
