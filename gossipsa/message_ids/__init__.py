"""Client and IKE daemon expect the same IKE requests of each other, whoever else has spoken to them."""
