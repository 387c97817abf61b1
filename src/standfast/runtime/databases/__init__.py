"""The drivers of the built-in databases. Each runs in a process of its own, and only carries out the machine's commands."""
