"""Data that the managers exchange outside the CIB: secrets, open TCP connections and log lines."""
