"""`./run faults --data`: plays histories of faults on real databases, and judges them by the rows that are left."""
