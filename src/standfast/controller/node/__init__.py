"""The work of every node: running commands, reporting its own status, and instructing its address keeper."""
