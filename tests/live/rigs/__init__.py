"""The hosts, peers and stand-ins that live tests run beside Standfast. This package holds no tests."""
