# Gives the tests' cluster disks, a load balancer and firewalls. check.sh lists them in `infrastructure`, in several ways.

variable "disk_type" { default = "old" }
variable "disk_size" { default = 10 }
variable "has_disks" { default = true }
variable "balancer" { default = "old" }
variable "firewalls" { default = 1 }

resource "terraform_data" "disk" {
  for_each         = { for name, node in local.nodes : name => node if var.has_disks }
  input            = var.disk_size
  triggers_replace = var.disk_type

  provisioner "local-exec" {
    when    = destroy
    command = "cloud delete disk ${each.key}"
  }
}

resource "terraform_data" "balancer" {
  input            = var.balancer
  triggers_replace = var.balancer

  provisioner "local-exec" {
    when    = destroy
    command = "cloud delete balancer"
  }
}

resource "terraform_data" "firewall" {
  count = var.firewalls

  provisioner "local-exec" {
    when    = destroy
    command = "cloud delete firewall ${count.index}"
  }
}
