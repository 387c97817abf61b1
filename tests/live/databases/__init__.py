"""Real PostgreSQL and MariaDB servers, without a cluster."""
