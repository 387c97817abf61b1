terraform {
  required_providers { openstack = { source = "terraform-provider-openstack/openstack", version = ">= 3.4" } }
}
variable "cloud" { type = object({ network_id = string, image = string, flavor = string, key = string }) }

resource "openstack_networking_port_v2" "node" { # in a network with 172.16.0.0/24
  for_each       = { test-node-1 = "172.16.0.10", test-node-2 = "172.16.0.20" }
  network_id     = var.cloud.network_id
  admin_state_up = true
  fixed_ip { ip_address = each.value }
  lifecycle { ignore_changes = [allowed_address_pairs] } # Standfast reserves 172.16.0.100, and allows it here
}
resource "openstack_compute_instance_v2" "node" {
  for_each    = openstack_networking_port_v2.node
  name        = each.key
  image_name  = var.cloud.image
  flavor_name = var.cloud.flavor
  key_pair    = var.cloud.key
  network { port = each.value.id }
}
