"""Reads strongSwan's configuration, for the settings that VICI does not report."""
