"""Retired modules: released code that gossipsa no longer runs, kept for the programs that import it.

A file here has the import path that it would have one level up: `_released/a/b.py` is `gossipsa.a.b`.
`gossipsa.compat` finds it. The files are not edited, and the product never imports them.

`_members` holds single names of modules that still exist (see `gossipsa._retired_members`), among them the
adapter for drivers of version 0.1.0.
"""
