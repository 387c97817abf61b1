"""What tests add to the world of standfast.sim: invariants, administrators, fencing devices, a cloud, etcd, more faults."""
