"""Fencing: devices, levels, delays, requests, history. Decides, and performs nothing itself.

The coordinator chooses devices and nodes (fencing_requests.py); the chosen node runs the agent (device_actions.py).
Owns: what a device's pcmk_* parameters mean, who may fence whom, deadlines, what counts as success. Does not own: whether a
node has to be fenced (scheduler/), the CIB's records of it (controller/), processes (runtime/).
Pacemaker: daemons/fenced/fenced_commands.c, fenced_remote.c; lib/fencing/st_actions.c.
"""
