output "user_data" {
  description = "The cloud-init user data of each node. It does not change, and its token can be used once."
  value       = { for name, kept in terraform_data.user_data : name => kept.triggers_replace }
  sensitive   = true
}

output "kubeconfig" {
  description = "The path of an administrator's kubeconfig, once the cluster has formed."
  value       = terraform_data.applied.output
}
