"""Keeps the names of earlier releases importable: `importer` applies `table` and `retired_members`."""
