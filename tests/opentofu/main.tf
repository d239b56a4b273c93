# The tests' cluster. The program `cloud` creates and destroys its machines and the backends of its load balancer.

variable "control_planes" { default = 1 }
variable "workers" { default = 2 }
variable "image" { default = "old" }
variable "endpoint" { default = "10.77.0.241:6443" }
variable "enroll_seconds" { default = 60 }

locals {
  control_planes = { for n in range(var.control_planes) :
    "n${n + 1}" => { roles = ["control-plane"], zone = element(["b", "c", "d"], n), address = "10.77.0.${21 + n}" }
  }
  nodes = merge(local.control_planes, { for n in range(var.workers) :
    "w${n + 1}" => { roles = ["worker"], zone = element(["b", "b", "c", "d"], n), address = "10.77.0.${26 + n}" }
  })
}

module "cluster" {
  source         = "./cluster"
  cluster_file   = "cluster.yaml"
  endpoint       = var.endpoint
  enroll_seconds = var.enroll_seconds
  nodes          = local.nodes
  machines = { for name, machine in terraform_data.machine :
    name => { id = machine.id, address = machine.output, provider_id = "lab://${name}" }
  }
  infrastructure = [terraform_data.backend]
}

resource "terraform_data" "machine" {
  for_each         = local.nodes
  input            = each.value.address
  triggers_replace = [var.image, module.cluster.user_data[each.key]]

  provisioner "local-exec" {
    command     = "cloud create ${each.key} ${self.input}"
    environment = { USER_DATA = module.cluster.user_data[each.key] }
  }
  provisioner "local-exec" {
    when    = destroy
    command = "cloud destroy ${each.key}"
  }
}

resource "terraform_data" "backend" {
  for_each         = local.control_planes
  triggers_replace = terraform_data.machine[each.key].id

  provisioner "local-exec" { command = "cloud attach ${each.key}" }
  provisioner "local-exec" {
    when    = destroy
    command = "cloud detach ${each.key}"
  }
}
