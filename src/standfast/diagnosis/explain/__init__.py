"""Explains from the scheduler's decision why a resource runs where it does, or nowhere, and what would change that.

Owns: causes, their wording, and remedies. A remedy is tested by running the scheduler on an edited copy of the CIB. Does not
own: the decision itself, or the commands that apply a remedy. The entry points are `explain` and `forecast_cluster_reaction`.
"""
