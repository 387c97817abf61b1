"""The cluster information base (CIB): Pacemaker's XML document, changed only by totally ordered operations.

    the document    cib_document.py, element_lookup.py; schema_*.py check it against Pacemaker's schemas 1.0 to 4.0
    a change        change_format.py, apply_change.py, cib_diff.py
    additions       known_agents.py
    access rules    access_control_lists.py, restricted_change.py, element_pairs.py
    replication     replicated_cib.py with cib_effects.py, document_choice.py and journal.py
    split brain     merge_documents.py, merge_configurations.py, merge_conflicts.py

Owns: all of the above, without I/O. Does not own: the total order (engine/), the meaning of the configuration
(scheduler/), files (runtime/).
"""
