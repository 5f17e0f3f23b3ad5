"""How the client reads results."""
