"""Notices what other programs delete from the kernel, and has it repaired."""
