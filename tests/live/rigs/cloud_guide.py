"""The commands of docs/clouds.md, by the variant of the guide in which test_live_long_cloud_guide.py types them."""

from __future__ import annotations

from pathlib import Path

GUIDE = Path(__file__).parents[3] / "docs" / "clouds.md"

INIT_BY_VARIANT = {
    "hetzner": "crm cluster init --vip 203.0.113.7 --routed-by hetzner",
    "hetzner, two links": "crm cluster init --vip 203.0.113.7 --routed-by hetzner -i eth0 -i enp7s0",
    "aws": "crm cluster init --vip 10.0.1.100 --routed-by aws",
    "aws-eip": "crm cluster init --vip 203.0.113.7 --routed-by aws-eip",
    "aws-route": "crm cluster init --vip 192.0.2.100 --routed-by aws-route:rtb-0a1b,rtb-2c3d",
    "probe-port": "crm cluster init --vip 10.0.1.100 --routed-by probe-port:62500",
    "script": "crm cluster init --vip 203.0.113.7 --routed-by script:/usr/local/sbin/route-ip",
}
SET_DRIVER = "crm resource param ha-vip set routed_by aws"
SET_TOKEN = "cibsecret set ha-vip api_token"
DRILL = "crm drill --probe 10.0.1.100:80"
RESTART = "crm resource restart ha-vip"
CONFIGURE = "crm configure primitive second IPaddr2 params ip=192.0.2.101 routed_by=hetzner nic=eth0 cidr_netmask=32"
STATUS, DOCTOR = "crm status", "crm doctor"

TYPED = (*INIT_BY_VARIANT.values(), SET_DRIVER, SET_TOKEN, DRILL, RESTART, CONFIGURE, STATUS, DOCTOR)
