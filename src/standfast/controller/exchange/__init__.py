"""The log lines that the managers exchange on request."""
