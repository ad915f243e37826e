"""How gateways speak to each other: first contact, sealed messages, and who is trusted."""
