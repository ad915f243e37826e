"""Constructs the components that deal with clients, and routes inputs, messages and timers to them."""
