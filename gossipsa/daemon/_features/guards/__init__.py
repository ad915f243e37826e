"""Routes and rules that keep clients' traffic from leaving in the clear."""
