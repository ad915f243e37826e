"""Bugs that are planted on purpose, to prove that the checkers find them: `python -m sim mutations`.

Start at `mutation`. `catalogue` and `of_addresses` list the bugs, and `drivers` has the faulty subclasses.
"""
