"""`python -m cProfile` for a daemon that ends without running what is registered for its exit."""

import cProfile
import os
import sys

if __name__ == "__main__":
    os._exit = sys.exit
    cProfile.main()
