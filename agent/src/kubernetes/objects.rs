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

use super::types::ConfigMap;
use quorate_proto::v1::{Code, Problem};

fn required<'a>(object: &'a ConfigMap, path: &str, key: &str) -> Result<&'a str, Problem> {
    let text = object.data.get(key);
    text.ok_or_else(|| unusable(path, format!("it has no {key}")))
}

fn unusable(path: &str, reason: impl Into<String>) -> Problem {
    Problem::new(
        Code::ClusterObject,
        format!("invalid Kubernetes object: {}", reason.into()),
    )
    .at(path)
    .because("it was not written by kubeadm, or was edited by hand")
    .next("compare it with what `kubeadm init phase` writes, and correct it")
}

/// The PodDisruptionBudgets of all namespaces.
pub const BUDGETS: &str = "/apis/policy/v1/poddisruptionbudgets";
