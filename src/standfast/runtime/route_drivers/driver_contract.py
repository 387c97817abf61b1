"""What a driver must do, and how long it may take. The manager imports this, so it loads no HTTP library."""

from __future__ import annotations

from typing import Protocol, runtime_checkable

REQUEST_TIMEOUT_S = 5.0
"""The limit for one HTTP request. A node has one call in flight, so a read that hangs delays a takeover by this much."""
READ_TIMEOUT_S = 15.0
ROUTE_TIMEOUT_S = 90.0
"""How long a driver waits for the provider to finish a move. Hetzner's dedicated servers need up to a minute."""


class ProviderError(Exception):
    """A call has failed, so nothing is known about the route. The message is for users, and is the same for the same cause."""


class Driver(Protocol):
    """Moves one address at one provider. Each method blocks, and raises ProviderError if it fails.

    A driver repeats no failed request. The reconciler does that, because only it knows whether this node still holds the address.
    """

    def who_am_i(self) -> str:
        """Return the provider's name for this host."""

    def routed_to(self) -> str:
        """Return the provider's name for the host that receives the address's traffic, or NOWHERE."""

    def is_off(self, server: str, /) -> bool:
        """Return True only if the provider says that `server` is switched off. A server that hangs counts as running."""

    def route_to_me(self) -> None:
        """Have the address routed to this host, and return when the provider has finished."""


@runtime_checkable
class ReleasingDriver(Protocol):
    """A driver whose address must not stay assigned to a host that has stopped it (`RoutedBy.is_released_when_stopped`)."""

    def release(self) -> None:
        """Unassign the address if it is assigned to this host, and return when the provider has finished."""
