"""State that clients hold: tickets by which another gateway goes on with them when no copy is left."""
