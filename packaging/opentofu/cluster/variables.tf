variable "cluster_file" {
  description = "The path of a cluster file, whose `nodes` and `endpoint` the module overrides. Its content stays out of the state."
  type        = string
  validation {
    condition     = can(regex("(^\uFEFF?|[\r\n])[\"']?name[\"']? *:", file(var.cluster_file)))
    error_message = "The cluster file must exist and have a name, and each of its top-level fields must start a line."
  }
}

variable "endpoint" {
  description = "The load balancer's HOST:PORT."
  type        = string
}

variable "nodes" {
  description = "The nodes by name. This must not depend on the machines."
  type = map(object({
    roles  = list(string)
    zone   = optional(string)
    labels = optional(map(string))
    taints = optional(list(string))
  }))
  validation {
    condition     = anytrue([for node in var.nodes : contains(node.roles, "control-plane")])
    error_message = "A cluster needs a node with the role control-plane. To delete the cluster, run tofu destroy."
  }
}

variable "machines" {
  description = "The machine of each node. `id` is an attribute that changes when the machine is replaced."
  type        = map(object({ id = string, address = string, provider_id = optional(string) }))
}

variable "infrastructure" {
  description = "Other resources that the cluster needs. They are created before a node joins, and destroyed after it has left. A plan that replaces one is refused."
  type        = any
  default     = []
}

variable "lose_volumes" {
  description = "The claims, as NAMESPACE/CLAIM, whose data may be destroyed with a machine. A change counts only after it has been applied. For one run, set QUORATE_LOSE_VOLUMES instead."
  type        = list(string)
  default     = []
  validation {
    condition     = alltrue([for claim in var.lose_volumes : can(regex("^[a-z0-9-]+/[a-z0-9.-]+(@[a-f0-9-]+)?$", claim))])
    error_message = "Each entry must be NAMESPACE/CLAIM, as in `quorate volume list`."
  }
}

variable "kubeconfig" {
  description = "The file that each change overwrites with a kubeconfig. The default is CLUSTER.kubeconfig."
  type        = string
  default     = null
}

variable "enroll_seconds" {
  description = "How long a new machine may take to enroll."
  type        = number
  default     = 600
}
