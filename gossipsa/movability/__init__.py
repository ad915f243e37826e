"""Whether clients could be taken over, before any has to be."""
