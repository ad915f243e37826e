"""The keys of the configuration file, and its reload."""
