"""The coordinator's work: its election, asking for plans, and running their actions."""
