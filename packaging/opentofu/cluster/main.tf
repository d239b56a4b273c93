# Makes a quorate cluster of the caller's machines. See quorate-cloud(7).
#
# Each resource depends on the one above it, so OpenTofu creates them from the top and destroys them from the bottom. It stops at a
# hook that fails. A failed creation taints a resource, and the retry replaces it: `node` and `cluster`, whose destruction changes the
# cluster, therefore have neither a creation hook nor a trigger.

terraform {
  required_version = ">= 1.6"
  required_providers {
    external = { source = "hashicorp/external", version = "~> 2.3" }
  }
}

# The cluster of each node that is in one.
data "external" "membership" {
  program = ["bash", "${path.module}/hooks.sh", "membership"]
}

# The control planes get this ID as a label, because another site may use the same names.
resource "terraform_data" "state" {}

locals {
  name       = yamldecode(replace(file(var.cluster_file), "/[\r\n]---\\s*$/", "")).name
  kubeconfig = coalesce(var.kubeconfig, "${local.name}.kubeconfig")
  # A provisioner has no result, so the user data passes through a file.
  handover = "${path.root}/.terraform/quorate"

  label = { "quorate.dev/opentofu-state" = terraform_data.state.id }
  owner = { CLUSTER = local.name, STATE = terraform_data.state.id }
  # An empty list adds nothing, so that an earlier state needs no change.
  losses = { for name, claims in { LOSE_VOLUMES = join(" ", var.lose_volumes) } : name => claims if claims != "" }

  members = [for node, cluster in data.external.membership.result : node if cluster == local.name]
  joining = setsubtract(keys(var.nodes), local.members)
  leaving = setsubtract(local.members, keys(var.nodes))
  foreign = setintersection(local.joining, keys(data.external.membership.result))

  nodes = [for name, node in var.nodes : merge(node, {
    name       = name
    address    = var.machines[name].address
    providerID = var.machines[name].provider_id
    labels     = contains(node.roles, "control-plane") ? merge(node.labels, local.label) : node.labels
  })]
  fields = join("\n", concat(
    ["endpoint: ${jsonencode(var.endpoint)}", "nodes:"],
    [for node in local.nodes : "  - ${jsonencode({ for key, value in node : key => value if value != null })}"],
  ))
}

resource "terraform_data" "token" {
  for_each = var.nodes

  provisioner "local-exec" {
    interpreter = ["bash", "${path.module}/hooks.sh"]
    command     = "create_token"
    environment = { NODE = each.key, FILE = "${local.handover}/${self.id}" }
  }
  provisioner "local-exec" {
    when        = destroy
    interpreter = ["bash", "${path.module}/hooks.sh"]
    command     = "revoke"
    environment = { NODE = each.key }
  }
}

resource "terraform_data" "user_data" {
  for_each = var.nodes
  # Unlike `input`, this is not copied to an attribute that plans show.
  triggers_replace = sensitive(try(file("${local.handover}/${terraform_data.token[each.key].id}"), ""))

  provisioner "local-exec" {
    interpreter = ["rm", "-f", "--"]
    command     = "${local.handover}/${terraform_data.token[each.key].id}"
  }
  lifecycle {
    ignore_changes       = [triggers_replace]
    replace_triggered_by = [terraform_data.token[each.key]]
  }
}

# The caller's machines and infrastructure come here, and then the resources in infrastructure.tf.

resource "terraform_data" "machine" {
  for_each         = var.nodes
  input            = local.owner
  triggers_replace = [var.machines[each.key].id, "${terraform_data.token[each.key].id}${local.upgrade_guard[each.key]}"]
  depends_on       = [var.infrastructure, var.endpoint, terraform_data.record]

  provisioner "local-exec" {
    interpreter = ["bash", "${path.module}/hooks.sh"]
    command     = "await_agent"
    environment = { NODE = each.key, LIMIT = ceil(var.enroll_seconds) }
  }
  provisioner "local-exec" {
    when        = destroy
    interpreter = ["bash", "${path.module}/hooks.sh"]
    command     = "ensure_unused"
    environment = merge(self.input, { NODE = each.key })
  }
}

resource "terraform_data" "node" {
  for_each   = var.nodes
  input      = merge(local.owner, local.losses)
  depends_on = [terraform_data.machine]

  provisioner "local-exec" {
    when        = destroy
    interpreter = ["bash", "${path.module}/hooks.sh"]
    command     = "remove"
    environment = merge(self.input, { NODE = each.key })
  }
}

resource "terraform_data" "cluster" {
  input      = merge(local.owner, local.losses)
  depends_on = [terraform_data.node]

  provisioner "local-exec" {
    when        = destroy
    interpreter = ["bash", "${path.module}/hooks.sh"]
    command     = "forget"
    environment = self.input
  }
  lifecycle {
    precondition {
      condition     = length(local.foreign) == 0
      error_message = "Another cluster than ${local.name} has the nodes ${join(", ", local.foreign)}. Choose other node names. A cluster cannot be renamed."
    }
    precondition {
      condition     = length(local.joining) == 0 || length(local.leaving) == 0
      error_message = "${join(", ", local.leaving)} would leave ${local.name} before ${join(", ", local.joining)} could take over. Add nodes in one apply, and remove nodes in the next."
    }
  }
}

resource "terraform_data" "applied" {
  input = local.kubeconfig
  triggers_replace = [
    filesha256(var.cluster_file), local.fields, local.kubeconfig,
    terraform_data.cluster.id, values(terraform_data.machine)[*].id, values(terraform_data.node)[*].id,
  ]

  provisioner "local-exec" {
    interpreter = ["bash", "${path.module}/hooks.sh"]
    command     = "apply"
    environment = {
      CLUSTER = local.name
      STATE   = terraform_data.state.id
      FILE    = var.cluster_file
      FIELDS  = local.fields
      NODES   = join(" ", keys(var.nodes))
      OUTPUT  = local.kubeconfig
    }
  }
}
