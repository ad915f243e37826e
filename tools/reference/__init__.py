"""Generates docs/reference from the code. Run `make reference` after changing anything that it describes.

The pages contain no Python module or class names, and do not depend on the Python version, the terminal or
the host.
"""
