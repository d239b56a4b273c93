# Refuses a plan that would destroy a resource in `var.infrastructure` while the cluster needs it.
#
# `listed` remembers the resources' IDs. A plan that replaces one of them no longer has its ID, so it replaces `guard` too, whose
# hook fails before anything that it depends on is destroyed. No instance's key comes from the variable, which may be unknown in a plan.
#
# A plan cannot read the earlier value of a resource that it changes, so `listed` misses some plans that change several things. `record`
# misses none, because a hook reads it from the stored state. `listed` is for the setups in which that hook cannot.

locals {
  # Each level takes apart the lists and maps of the one before. It keeps what has an `id` or has no parts, and notes a key that names a node.
  # A set's keys are its elements, which a plan may not know, so they must not decide that.
  level_0 = [{ node = "", value = var.infrastructure }]
  level_1 = flatten([for it in local.level_0 : [
    for key, part in [it.value, [it.value]][try(contains(keys(it.value), "id"), !can([for _ in it.value : 0])) ? 1 : 0] :
    { node = contains(keys(var.nodes), key) ? key : it.node, value = part }
  ]])
  level_2 = flatten([for it in local.level_1 : [
    for key, part in [it.value, [it.value]][try(contains(keys(it.value), "id"), !can([for _ in it.value : 0])) ? 1 : 0] :
    { node = contains(keys(var.nodes), key) ? key : it.node, value = part }
  ]])
  level_3 = flatten([for it in local.level_2 : [
    for key, part in [it.value, [it.value]][try(contains(keys(it.value), "id"), !can([for _ in it.value : 0])) ? 1 : 0] :
    { node = contains(keys(var.nodes), key) ? key : it.node, value = part }
  ]])
  level_4 = flatten([for it in local.level_3 : [
    for key, part in [it.value, [it.value]][try(contains(keys(it.value), "id"), !can([for _ in it.value : 0])) ? 1 : 0] :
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

  recorded = jsondecode(data.external.recorded.result.json)
  # A node that is replaced under its name has left the cluster before the plan.
  departing  = setsubtract(local.recorded.nodes, setintersection(local.members, keys(var.nodes)))
  guarded    = [for it in local.recorded.resources : it if terraform_data.protection.input != plantimestamp()]
  needed_ids = [for it in local.guarded : it.id if length(setintersection(it.owners, local.departing)) == 0]
  # Any of these instances may go with a node, but not all of a block that has more of them than there are departing nodes.
  blocks = { for it in local.guarded : it.block => it.id... if it.block != null }

  all_are_kept = alltrue(concat(
    [for id in concat(local.remembered_ids, local.needed_ids) : contains(local.all_ids, id) if id != jsonencode(null)],
    [for ids in local.blocks : anytrue([for id in ids : contains(local.all_ids, id)]) if length(ids) > length(local.departing)],
  ))

  # A state of 0.4.0 has no `guard` to replace. These are empty, but unknown in a plan that creates or replaces a listed resource.
  upgrade_guard = { for name, _ in var.nodes :
    name => local.recorded.is_upgrade && contains(local.members, name) ? substr(sha256(jsonencode(local.all_ids)), 0, 0) : ""
  }
}

data "external" "recorded" {
  program = ["bash", "${path.module}/hooks.sh", "recorded"]
  query   = { cluster = local.name }
}

check "state_is_readable" {
  assert {
    condition     = local.recorded.is_readable
    error_message = "`tofu state pull` fails here, so a plan that changes several things may destroy infrastructure that ${local.name} needs. See quorate-cloud(7)."
  }
}

# Replacing this consents to whatever the same plan does to the infrastructure.
resource "terraform_data" "protection" {
  input = plantimestamp()
  lifecycle {
    ignore_changes = [input]
  }
}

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
  # The elements of a set move once all of them are known.
  input = { ids = sort(each.value.ids), planned = plantimestamp() }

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

resource "terraform_data" "record" {
  input      = jsonencode({ cluster = local.name, nodes = keys(var.nodes), resources = local.resources })
  depends_on = [terraform_data.guard]
}
