//! Control planes and workers by kubeadm: one file an order.
//!
//! A control plane is formed by `kubeadm init` phases on every node instead of `kubeadm join`, so that all but etcd's
//! membership change is done ahead and side by side. What is on disk and in the cluster afterwards is what
//! `kubeadm init` and `kubeadm join --control-plane` leave, so that kubeadm's own upgrade, renewal and join work later.
//!
//! - [`documents`], [`config`]: kubeadm's YAML of one node (pure);
//! - [`layout`]: kubeadm's files; [`claim`]: one node, one cluster; [`phase`]: runs kubeadm;
//! - [`pki`]: certificates, all or none of them; [`images`]: what kubeadm runs; [`kubelet`]: its files and its identity; [`ready`]: waits;
//! - [`mark`], [`labels`], [`token`]: objects of the API (pure); [`endpoint`]: the way to another endpoint;
//! - [`bootstrap`]: the first objects of a new cluster; [`out_of_service`]: what is done about dead nodes;
//! - [`member`]: whose data etcd's folder holds; [`etcd_data`]: no etcd without it;
//! - [`recover`]: a cluster of one; [`etcd_pod`]: etcd's manifest for it (pure);
//! - [`remains`]: what a reset removes, with `sandboxes`, `kubelet_data`, `cni` and [`firewall`]; [`root_kubeconfig`]: kubectl for root;
//! - [`reconfigure`], [`upload_config`]: a corrected configuration, on a control plane and in the ConfigMaps;
//! - [`containers`]: ends them where no kubelet does;
//! - [`approve`]: what kubelets ask for; [`static_pod`]: starts a component anew, [`due`]: and which ones are to be.

pub mod approve;
pub mod authority;
mod bootstrap;
pub mod claim;
mod cni;
pub mod config;
pub mod containers;
pub mod documents;
pub mod drain;
pub mod due;
pub mod endpoint;
pub mod etcd_data;
pub mod etcd_pod;
pub mod export;
pub mod finish;
pub mod firewall;
pub mod images;
pub mod init;
pub mod kubelet;
mod kubelet_data;
pub mod labels;
pub mod layout;
#[cfg(test)]
mod leaving_tests;
pub mod manifests;
pub mod mark;
pub mod member;
pub mod node;
pub mod out_of_service;
pub mod phase;
pub mod pki;
pub mod prepare;
pub mod ready;
mod reconfigure;
pub mod recover;
pub mod remains;
pub mod reset;
pub mod root_kubeconfig;
mod sandboxes;
pub mod start;
pub mod static_pod;
pub mod stop;
pub mod token;
pub mod upload_config;
pub mod worker;

pub use quorate_proto::kubeadm::{API_PORT, CRI_SOCKET};
