# A cluster in three zones of Google Cloud, behind an internal passthrough load balancer.
# This example matches the provider's schema, but has run in no cloud. See quorate-cloud(7).

terraform {
  required_providers {
    google = { source = "hashicorp/google", version = "~> 7.33" }
  }
}

provider "google" {
  project = var.project
  region  = var.region
}

variable "project" { type = string }
variable "region" { default = "europe-west1" }
variable "zones" { default = ["europe-west1-b", "europe-west1-c", "europe-west1-d"] }

variable "subnetwork" {
  description = "The name of a subnetwork from which the coordinator can be reached."
  type        = string
}

variable "clients" {
  description = "The CIDRs that may use the Kubernetes API."
  type        = list(string)
}

variable "control_planes" { default = 3 }
variable "workers" { default = 3 }

locals {
  cluster_file = "${path.module}/../cluster.yaml"
  name         = yamldecode(file(local.cluster_file)).name
  control_planes = { for n in range(var.control_planes) :
    "${local.name}-cp${n + 1}" => { roles = ["control-plane"], zone = element(var.zones, n) }
  }
  nodes = merge(local.control_planes, { for n in range(var.workers) :
    "${local.name}-w${n + 1}" => { roles = ["worker"], zone = element(var.zones, n) }
  })
}

output "kubeconfig" { value = module.cluster.kubeconfig }

module "cluster" {
  source       = "../cluster"
  cluster_file = local.cluster_file
  endpoint     = "${google_compute_forwarding_rule.api.ip_address}:6443"
  nodes        = local.nodes
  machines = { for name, machine in google_compute_instance.node : name => {
    id          = machine.instance_id
    address     = machine.network_interface[0].network_ip
    provider_id = "gce://${var.project}/${machine.zone}/${name}"
  } }
  infrastructure = [
    google_compute_firewall.nodes,
    google_compute_firewall.api,
    google_compute_forwarding_rule.api,
    google_compute_region_backend_service.api,
    google_compute_region_health_check.api,
    google_compute_instance_group.api,
    google_compute_instance_group_membership.api,
  ]
}

data "google_compute_subnetwork" "nodes" { name = var.subnetwork }

resource "google_compute_instance" "node" {
  for_each     = local.nodes
  name         = each.key
  zone         = each.value.zone
  machine_type = "e2-standard-2"
  tags         = [local.name]
  metadata     = { user-data = module.cluster.user_data[each.key] }
  boot_disk {
    initialize_params {
      image = "ubuntu-os-cloud/ubuntu-2404-lts-amd64" # any supported image with cloud-init
      type  = "pd-ssd"
      size  = 50
    }
  }
  network_interface { subnetwork = data.google_compute_subnetwork.nodes.id }
  # A change of these would stop all machines at once, or detach their volumes. It applies to new machines.
  lifecycle { ignore_changes = [boot_disk, machine_type, attached_disk] }
}

resource "google_compute_firewall" "nodes" {
  name        = "${local.name}-nodes"
  network     = data.google_compute_subnetwork.nodes.network
  source_tags = [local.name]
  target_tags = [local.name]
  allow { protocol = "all" }
}

resource "google_compute_firewall" "api" {
  name          = "${local.name}-api"
  network       = data.google_compute_subnetwork.nodes.network
  source_ranges = concat(var.clients, ["35.191.0.0/16", "130.211.0.0/22"]) # Google's health checks
  target_tags   = [local.name]
  allow {
    protocol = "tcp"
    ports    = [6443]
  }
}

resource "google_compute_instance_group" "api" {
  for_each = toset(var.zones)
  name     = "${local.name}-api"
  zone     = each.key
  network  = data.google_compute_subnetwork.nodes.network
  lifecycle { ignore_changes = [instances] }
}

resource "google_compute_instance_group_membership" "api" {
  for_each       = local.control_planes
  zone           = each.value.zone
  instance_group = google_compute_instance_group.api[each.value.zone].name
  instance       = google_compute_instance.node[each.key].self_link
}

resource "google_compute_region_health_check" "api" {
  name = "${local.name}-api"
  https_health_check {
    port         = 6443
    request_path = "/readyz"
  }
}

resource "google_compute_region_backend_service" "api" {
  name                  = "${local.name}-api"
  load_balancing_scheme = "INTERNAL"
  protocol              = "TCP"
  network               = data.google_compute_subnetwork.nodes.network
  health_checks         = [google_compute_region_health_check.api.id]
  dynamic "backend" {
    for_each = google_compute_instance_group.api
    content {
      group          = backend.value.self_link
      balancing_mode = "CONNECTION"
    }
  }
}

resource "google_compute_forwarding_rule" "api" {
  name                  = "${local.name}-api"
  load_balancing_scheme = "INTERNAL"
  backend_service       = google_compute_region_backend_service.api.id
  subnetwork            = data.google_compute_subnetwork.nodes.id
  ports                 = [6443]
}
