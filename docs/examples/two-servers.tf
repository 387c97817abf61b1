terraform {
  required_providers { openstack = { source = "terraform-provider-openstack/openstack", version = ">= 1.31" } }
}
variable "cloud" { type = object({ network_id = string, image = string, flavor = string, key = string }) }
resource "openstack_compute_servergroup_v2" "apart" {
  name     = "test-nodes"
  policies = ["anti-affinity"]
}
resource "openstack_compute_instance_v2" "node" {
  for_each    = { test-node-1 = "172.16.0.10", test-node-2 = "172.16.0.20" }
  name        = each.key
  image_name  = var.cloud.image
  flavor_name = var.cloud.flavor
  key_pair    = var.cloud.key
  scheduler_hints { group = openstack_compute_servergroup_v2.apart.id }
  network { # with the subnet 172.16.0.0/24. Nova creates the port; Standfast reserves 172.16.0.100, and allows it there
    uuid        = var.cloud.network_id
    fixed_ip_v4 = each.value
  }
}
