"""Ends sessions on every gateway, and keeps an ended session from being taken over."""
