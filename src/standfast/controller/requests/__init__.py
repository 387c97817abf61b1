"""Answers the requests that tools send to the manager's local API."""
