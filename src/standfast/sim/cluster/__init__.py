"""Simulated hosts: the production engine, manager and address keeper, with a kernel, a disk, agents and an L2 segment."""
