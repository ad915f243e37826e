"""What makes a run deterministic and observable: the clock, random streams and the trace."""
