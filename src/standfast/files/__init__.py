"""Decides how the declared files are kept equal on all nodes, without I/O and without a clock (docs/adr/0041).

Owns: which version is newer, what is a conflict, and what waits for a person. Does not own: the declarations
(base/declared_files.py), or disks, commands and connections (runtime/files/).
"""
