"""The commands that configure a gateway and enrol it step by step."""
