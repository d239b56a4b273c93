# Refuses a plan that would destroy a resource in `var.infrastructure` while the cluster needs it.
#
# `listed` remembers the resources' IDs. A plan that replaces one of them no longer has its ID, so it replaces `guard` too, whose
# hook fails before anything that it depends on is destroyed. No instance's key comes from the variable, which may be unknown in a plan.

locals {
  # Each level takes apart the lists and maps of the one before. It keeps what has an `id` or has no parts, and notes a key that names a node.
  level_0 = [{ node = "", value = var.infrastructure }]
  level_1 = flatten([for it in local.level_0 : [
    for key, part in [it.value, [it.value]][try(contains([for key, _ in it.value : key], "id"), true) ? 1 : 0] :
    { node = contains(keys(var.nodes), key) ? key : it.node, value = part }
  ]])
  level_2 = flatten([for it in local.level_1 : [
    for key, part in [it.value, [it.value]][try(contains([for key, _ in it.value : key], "id"), true) ? 1 : 0] :
    { node = contains(keys(var.nodes), key) ? key : it.node, value = part }
  ]])
  level_3 = flatten([for it in local.level_2 : [
    for key, part in [it.value, [it.value]][try(contains([for key, _ in it.value : key], "id"), true) ? 1 : 0] :
    { node = contains(keys(var.nodes), key) ? key : it.node, value = part }
  ]])
  level_4 = flatten([for it in local.level_3 : [
    for key, part in [it.value, [it.value]][try(contains([for key, _ in it.value : key], "id"), true) ? 1 : 0] :
    { node = contains(keys(var.nodes), key) ? key : it.node, value = part }
  ]])

  resources  = [for it in local.level_4 : { node = it.node, id = jsonencode(try(it.value.id, it.value)) }]
  all_ids    = [for it in local.resources : it.id]
  shared_ids = [for it in local.resources : it.id if it.node == ""]
  node_ids   = { for name, _ in var.nodes : name => [for it in local.resources : it.id if it.node == name] }

  # A group's IDs are remembered anew when its `occasion` changes. That plan cannot read the earlier ones, so the groups overlap.
  groups = merge(
    { for name, ids in local.node_ids : name => {
      ids      = ids
      occasion = [length(ids), var.machines[name].id]
    } },
    {
      # One of these may belong to a machine under another key than the node's name.
      "(shared)" = {
        ids      = local.shared_ids
        occasion = [length(local.shared_ids), terraform_data.any_new_token.id]
      }
      "(all)" = {
        ids      = local.all_ids
        occasion = [for name, _ in var.nodes : var.machines[name].id]
      }
    },
  )

  remembered_ids = flatten([for group in terraform_data.listed : group.input.ids if group.input.planned != plantimestamp()])
  all_are_kept   = alltrue([for id in local.remembered_ids : contains(local.all_ids, id)])
}

# Replacing this consents to whatever the same plan does to the infrastructure.
resource "terraform_data" "protection" {}

resource "terraform_data" "any_new_token" {
  lifecycle {
    replace_triggered_by = [terraform_data.token]
  }
}

resource "terraform_data" "occasion" {
  for_each = local.groups
  input    = each.value.occasion
}

resource "terraform_data" "listed" {
  for_each = local.groups
  input    = { ids = each.value.ids, planned = plantimestamp() }

  # The next plan needs another timestamp.
  provisioner "local-exec" {
    interpreter = ["sleep"]
    command     = "1"
  }
  lifecycle {
    ignore_changes       = [input]
    replace_triggered_by = [terraform_data.occasion[each.key], terraform_data.protection]
  }
}

resource "terraform_data" "guard" {
  input            = local.owner
  triggers_replace = local.all_are_kept

  provisioner "local-exec" {
    when        = destroy
    interpreter = ["bash", "${path.module}/hooks.sh"]
    command     = "ensure_no_cluster"
    environment = self.input
  }
  lifecycle {
    # This sees a deletion in the plan. It also stops a replacement if `guard` inherits create_before_destroy, and so runs no hook.
    precondition {
      condition     = local.all_are_kept
      error_message = "The plan destroys or no longer lists infrastructure that ${local.name} needs. If that is intended, add -replace=module.MODULE.terraform_data.protection."
    }
  }
}
