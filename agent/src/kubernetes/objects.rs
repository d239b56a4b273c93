//! Reads Kubernetes objects and builds patches for them.
//!
//! An endpoint change updates [`kubeadm_config`], [`cluster_info`] and [`kube_proxy`], in that order.

pub mod cloud;
pub mod cluster_info;
pub mod cni_settings;
pub mod kube_proxy;
pub mod kubeadm_config;
pub mod nodes;
pub mod pods;
pub mod serving_csrs;
pub mod tokens;

use crate::kubernetes::prelude::*;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Resource;
use quorate_proto::v1::{Code, Problem};

/// The objects of a kind in kube-system.
pub fn in_system<K>(client: &Client) -> Api<K>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
{
    Api::namespaced(client.clone(), "kube-system")
}

pub fn config_value<'a>(object: &'a ConfigMap, key: &str) -> Option<&'a str> {
    object.data.as_ref()?.get(key).map(String::as_str)
}

fn required<'a>(object: &'a ConfigMap, key: &str) -> Result<&'a str, Problem> {
    config_value(object, key).ok_or_else(|| unusable(object, format!("it has no {key}")))
}

fn unusable(object: &ConfigMap, reason: impl Into<String>) -> Problem {
    Problem::new(
        Code::ClusterObject,
        format!("invalid Kubernetes object: {}", reason.into()),
    )
    .at(format!("ConfigMap {}", object.qualified_name()))
    .because("it was not written by kubeadm, or was edited by hand")
    .next("compare it with what `kubeadm init phase` writes, and correct it")
}
