"""Runs resource operations, one at a time per resource. Handles recurring monitors, timeouts and the OCF conventions.

Owns: the queue per resource, deadlines, retries of recurring operations, the meaning of exit codes, the agent's
environment and meta-data, the lrm_rsc_op record. Does not own: processes (runtime/), decisions (scheduler/),
native agents' logic (agents/).
"""
