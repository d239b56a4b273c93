# A cluster in three zones of AWS, behind an internal Network Load Balancer.
# This example matches the provider's schema, but has run in no cloud. See quorate-cloud(7).

terraform {
  required_providers {
    aws = { source = "hashicorp/aws", version = "~> 6.46" }
  }
}

provider "aws" { region = var.region }

variable "region" { default = "eu-west-1" }
variable "vpc" { type = string }

variable "subnets" {
  description = "For each of three zones, the ID of a subnet from which the coordinator can be reached."
  type        = map(string)
}

variable "ami" {
  description = "A Debian or Ubuntu image for amd64, with cloud-init."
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
    "${local.name}-cp${n + 1}" => { roles = ["control-plane"], zone = element(keys(var.subnets), n) }
  }
  nodes = merge(local.control_planes, { for n in range(var.workers) :
    "${local.name}-w${n + 1}" => { roles = ["worker"], zone = element(keys(var.subnets), n) }
  })
}

output "kubeconfig" { value = module.cluster.kubeconfig }

module "cluster" {
  source       = "../cluster"
  cluster_file = local.cluster_file
  endpoint     = "${aws_lb.api.dns_name}:${aws_lb_listener.api.port}"
  nodes        = local.nodes
  machines = { for name, machine in aws_instance.node : name => {
    id          = machine.id
    address     = machine.private_ip
    provider_id = "aws:///${machine.availability_zone}/${machine.id}"
  } }
  infrastructure = [
    aws_security_group.cluster,
    aws_lb.api,
    aws_lb_listener.api,
    aws_lb_target_group.api,
    aws_lb_target_group_attachment.api,
  ]
}

resource "aws_instance" "node" {
  for_each               = local.nodes
  ami                    = var.ami
  instance_type          = "m6i.large"
  subnet_id              = var.subnets[each.value.zone]
  vpc_security_group_ids = [aws_security_group.cluster.id]
  user_data              = module.cluster.user_data[each.key]
  tags                   = { Name = each.key }
  metadata_options { http_tokens = "required" }
  root_block_device {
    volume_type = "gp3"
    volume_size = 50
    encrypted   = true
  }
  # A change of these would stop all machines at once. It applies to new machines.
  lifecycle { ignore_changes = [ami, instance_type] }
}

resource "aws_security_group" "cluster" {
  name   = local.name
  vpc_id = var.vpc
  ingress {
    protocol  = "-1"
    from_port = 0
    to_port   = 0
    self      = true
  }
  ingress {
    protocol    = "tcp"
    from_port   = 6443
    to_port     = 6443
    cidr_blocks = var.clients
  }
  egress {
    protocol    = "-1"
    from_port   = 0
    to_port     = 0
    cidr_blocks = ["0.0.0.0/0"]
  }
}

resource "aws_lb" "api" {
  name                             = "${local.name}-api"
  load_balancer_type               = "network"
  internal                         = true
  subnets                          = values(var.subnets)
  security_groups                  = [aws_security_group.cluster.id]
  enable_cross_zone_load_balancing = true
}

resource "aws_lb_target_group" "api" {
  name     = "${local.name}-api"
  vpc_id   = var.vpc
  protocol = "TCP"
  port     = 6443
  health_check {
    protocol            = "HTTPS"
    path                = "/readyz"
    interval            = 5
    timeout             = 4
    healthy_threshold   = 2
    unhealthy_threshold = 2
  }
  # An API server that is about to stop fails the check, and still answers its open connections.
  target_health_state { enable_unhealthy_connection_termination = false }
}

resource "aws_lb_target_group_attachment" "api" {
  for_each         = local.control_planes
  target_group_arn = aws_lb_target_group.api.arn
  target_id        = aws_instance.node[each.key].id
}

resource "aws_lb_listener" "api" {
  load_balancer_arn = aws_lb.api.arn
  protocol          = "TCP"
  port              = 6443
  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.api.arn
  }
}
