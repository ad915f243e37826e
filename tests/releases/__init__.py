"""What users of a release rely on: stored files, and the previous release's interface and mesh protocol."""
