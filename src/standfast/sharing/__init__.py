"""The parts of the manager that share data with the other nodes outside the CIB: secrets and open TCP connections. No I/O."""
