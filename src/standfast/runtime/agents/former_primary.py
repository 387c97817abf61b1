"""Stands in for a helper of protocol level 7, which a manager of that level still calls until its upgrade restarts it.

Without this module, the monitor of a healthy PostgreSQL would fail while the package is unpacked. It goes with level 7.
"""

import os
import sys

from standfast.runtime.agents import pgsql_promotion

if __name__ == "__main__":
    if sys.argv[2] == "promote":
        pgsql_promotion.main(sys.argv[1], sys.argv[2], os.environ)
    os.execv(sys.argv[1], sys.argv[1:])
