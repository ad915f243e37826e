"""Compatibility with earlier releases: their interface, mixed meshes, rolling upgrades and rollbacks."""
