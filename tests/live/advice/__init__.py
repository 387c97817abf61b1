"""The owner of tests/sim/advice/, on hosts with systemd, nginx and the databases."""
