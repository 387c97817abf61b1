"""The three ways to move an address in EC2. Each sends it to a network interface, whose id is therefore this host's name.

boto3 finds the credentials, normally those of the instance's role.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from functools import cached_property
from ipaddress import ip_address, ip_network
from typing import Any

import boto3
import botocore.config
import botocore.exceptions
import botocore.session

from standfast.clouds.routed_addresses import NOWHERE
from standfast.runtime.route_drivers.driver_contract import REQUEST_TIMEOUT_S, ProviderError
from standfast.runtime.route_drivers.metadata_service import metadata_service_url, read_metadata

METADATA_TOKEN_LIFETIME_S = 300
CONFIRMATION_PAUSES_S = (0.1, 0.2, 0.3, 0.4, 1.0, 1.0, 2.0, 2.0, 3.0, 5.0)
"""The pauses between the reads that wait for a move. EC2 accepts a move before it is done, and its reads may lag."""


class Ec2:
    """This instance's metadata service (version 2) and EC2 API."""

    def __init__(self) -> None:
        self._token = ""
        self._token_good_until_s = 0.0

    def metadata(self, path: str) -> str:
        if time.monotonic() >= self._token_good_until_s:  # The token is kept, because the service throttles requests.
            lifetime = {"X-aws-ec2-metadata-token-ttl-seconds": str(METADATA_TOKEN_LIFETIME_S)}
            self._token = read_metadata("/latest/api/token", lifetime, "PUT")
            self._token_good_until_s = time.monotonic() + METADATA_TOKEN_LIFETIME_S / 2
        return read_metadata(f"/latest/meta-data/{path}", {"X-aws-ec2-metadata-token": self._token})

    def interface_metadata(self, mac: str, name: str) -> str:
        return self.metadata(f"network/interfaces/macs/{mac}/{name}")

    @cached_property
    def primary_interface(self) -> str:
        return self.interface_metadata(self.metadata("mac"), "interface-id")

    @cached_property
    def _client(self) -> Any:
        core = botocore.session.get_session()
        core.set_config_variable("ec2_metadata_service_endpoint", metadata_service_url())
        core.set_config_variable("metadata_service_timeout", REQUEST_TIMEOUT_S)  # After its own 1 s, botocore sees no role.
        session = boto3.Session(botocore_session=core, region_name=self.metadata("placement/region"))
        if session.get_credentials() is None:  # A client without credentials would never look for them again.
            raise ProviderError("the instance has no role")
        settings = botocore.config.Config(
            connect_timeout=REQUEST_TIMEOUT_S, read_timeout=REQUEST_TIMEOUT_S, retries={"total_max_attempts": 1}
        )
        return session.client("ec2", config=settings)

    def is_stopped(self, interface: str) -> bool:
        """Return True if `interface` belongs to a stopped instance. An instance that this role cannot see may be running."""
        return any(each["State"]["Name"] == "stopped" for each in self._instances_with(interface))

    def checks_destination(self, interface: str) -> bool | None:
        """Return True if EC2 drops packets to `interface` that are not for its own addresses, or None if EC2 does not say."""
        try:
            interfaces = (each for instance in self._instances_with(interface) for each in instance.get("NetworkInterfaces", ()))
            return next((each.get("SourceDestCheck") for each in interfaces if each["NetworkInterfaceId"] == interface), None)
        except ProviderError:
            return None

    def _instances_with(self, interface: str) -> list[Any]:
        filters = [{"Name": "network-interface.network-interface-id", "Values": [interface]}]
        reservations = self.call("describe_instances", Filters=filters)["Reservations"]
        return [each for reservation in reservations for each in reservation["Instances"]]

    def call(self, operation: str, **arguments: object) -> Any:
        try:
            return getattr(self._client, operation)(**arguments)
        except botocore.exceptions.ClientError as refusal:
            cause = refusal.response.get("Error", {})
            # A refusal for lack of privileges ends with a long encoded message, which differs each time.
            message = str(cause.get("Message", "")).partition(" Encoded authorization")[0]
            raise ProviderError(f"{refusal.operation_name}: {cause.get('Code')}: {message}") from None
        except botocore.exceptions.BotoCoreError as fault:
            raise ProviderError(str(fault)) from None


class SecondaryAddress:
    """Moves a secondary private address within one subnet. An Elastic IP that is associated with it follows."""

    def __init__(self, ec2: Ec2, ip: str) -> None:
        self._ec2 = ec2
        self._ip = ip

    @cached_property
    def _interface(self) -> tuple[str, str, str]:
        """The MAC, the id and the subnet id of this host's interface in the address's subnet."""
        read = self._ec2.interface_metadata
        macs = self._ec2.metadata("network/interfaces/macs/").replace("/", " ").split()
        for mac in sorted(macs, key=lambda mac: int(read(mac, "device-number"))):
            if ip_address(self._ip) in ip_network(read(mac, "subnet-ipv4-cidr-block")):
                return mac, read(mac, "interface-id"), read(mac, "subnet-id")
        raise ProviderError(f"{self._ip} is in no subnet of this instance; use routed_by=aws-eip or aws-route")

    def who_am_i(self) -> str:
        return self._interface[1]

    def routed_to(self) -> str:
        return _common_target([each["NetworkInterfaceId"] for each in self._assigned_interfaces()], self.who_am_i())

    def _assigned_interfaces(self) -> Any:
        filters = [
            {"Name": "addresses.private-ip-address", "Values": [self._ip]},
            {"Name": "subnet-id", "Values": [self._interface[2]]},
        ]
        return self._ec2.call("describe_network_interfaces", Filters=filters)["NetworkInterfaces"]

    def is_off(self, interface: str) -> bool:
        return self._ec2.is_stopped(interface)

    def route_to_me(self) -> None:
        mac, me, _ = self._interface
        self._ec2.call(
            "assign_private_ip_addresses", NetworkInterfaceId=me, PrivateIpAddresses=[self._ip], AllowReassignment=True
        )
        # According to the reference of this call, the metadata shows when the move is complete.
        _wait_until(lambda: self._ip in self._ec2.interface_metadata(mac, "local-ipv4s").split() and self.routed_to() == me)

    def release(self) -> None:
        """Leave an address with an Elastic IP assigned, because EC2 would end that association for good."""
        me = self.who_am_i()
        mine = [each for each in self._assigned_interfaces() if each["NetworkInterfaceId"] == me]
        addresses = (each for interface in mine for each in interface.get("PrivateIpAddresses", ()))
        if mine and not any(each["PrivateIpAddress"] == self._ip and each.get("Association") for each in addresses):
            self._ec2.call("unassign_private_ip_addresses", NetworkInterfaceId=me, PrivateIpAddresses=[self._ip])
            _wait_until(lambda: self.routed_to() != me)


class ElasticIp:
    """Associates an Elastic IP with the primary address of this host. EC2 translates it, so packets never carry it here."""

    def __init__(self, ec2: Ec2, ip: str) -> None:
        self._ec2 = ec2
        self._ip = ip

    def who_am_i(self) -> str:
        return self._ec2.primary_interface

    def routed_to(self) -> str:
        return str(self._describe().get("NetworkInterfaceId") or NOWHERE)

    def is_off(self, interface: str) -> bool:
        return self._ec2.is_stopped(interface)

    def route_to_me(self) -> None:
        allocation, me = self._describe()["AllocationId"], self.who_am_i()
        self._ec2.call("associate_address", AllocationId=allocation, NetworkInterfaceId=me, AllowReassociation=True)
        _wait_until(lambda: self.routed_to() == me)

    def _describe(self) -> Any:
        return self._ec2.call("describe_addresses", PublicIps=[self._ip])["Addresses"][0]


class VpcRoute:
    """Points the route of an address outside the VPC at this host, in each of `tables`. This works across zones."""

    def __init__(self, ec2: Ec2, ip: str, tables: list[str]) -> None:
        self._ec2 = ec2
        self._tables = tables
        self._destination = str(ip_network(ip))
        self._destination_key = "DestinationIpv6CidrBlock" if ":" in ip else "DestinationCidrBlock"
        self._is_check_known_to_be_off = False

    def who_am_i(self) -> str:
        return self._ec2.primary_interface

    def routed_to(self) -> str:
        self._refuse_destination_check()
        return _common_target([route.get("NetworkInterfaceId", NOWHERE) for route in self._read_routes()], self.who_am_i())

    def _refuse_destination_check(self) -> None:
        """Raise ProviderError if EC2 would accept the route, and then drop its packets."""
        if self._is_check_known_to_be_off:
            return
        is_on = self._ec2.checks_destination(self.who_am_i())
        if is_on:
            raise ProviderError(f"turn off the source and destination check of {self.who_am_i()}, which drops routed packets")
        self._is_check_known_to_be_off = is_on is not None

    def is_off(self, interface: str) -> bool:
        """Look at the routes first, because those of a terminated instance remain, as black holes."""
        states = {route.get("State") for route in self._read_routes() if route.get("NetworkInterfaceId") == interface}
        return states == {"blackhole"} or self._ec2.is_stopped(interface)

    def _read_routes(self) -> Iterator[Any]:
        for table in self._ec2.call("describe_route_tables", RouteTableIds=self._tables)["RouteTables"]:
            route = next((each for each in table["Routes"] if each.get(self._destination_key) == self._destination), None)
            if route is None:
                raise ProviderError(f"{table['RouteTableId']} has no route for {self._destination}; create it once by hand")
            yield route

    def route_to_me(self) -> None:
        me = self.who_am_i()
        for table in self._tables:
            arguments = {self._destination_key: self._destination}
            self._ec2.call("replace_route", RouteTableId=table, NetworkInterfaceId=me, **arguments)
        _wait_until(lambda: self.routed_to() == me)


def _common_target(targets: list[str], me: str) -> str:
    """Return `me` only if all `targets` are this host, because a move that is half done must be repeated."""
    return next((target for target in targets if target != me), me if targets else NOWHERE)


def _wait_until(has_arrived: Callable[[], bool]) -> None:
    for pause_s in CONFIRMATION_PAUSES_S:
        time.sleep(pause_s)
        if has_arrived():
            return
    raise ProviderError("EC2 has accepted the move, but does not show it")
