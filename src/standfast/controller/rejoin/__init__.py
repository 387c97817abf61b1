"""What a node does when it returns to the cluster, and when two partitions merge."""
