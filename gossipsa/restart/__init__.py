"""What an earlier boot of this gateway has left."""
