"""Measures work by counting function calls, which does not depend on the machine's load."""

import cProfile
from collections import Counter
from contextlib import contextmanager


@contextmanager
def counted_calls():
    """Yield a counter that has the calls of each source file once the block has ended."""
    calls = Counter()
    with cProfile.Profile() as profile:
        yield calls
    for each in profile.getstats():
        calls[getattr(each.code, "co_filename", "")] += each.callcount
