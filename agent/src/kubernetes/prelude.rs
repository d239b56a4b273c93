//! What a module that calls the Kubernetes API imports.

pub use super::calls::{ApiExt, all_of, everything, in_small_pages, on_node};
pub use super::client;
pub use super::fields::{NodeExt, ObjectExt, Parts, PodExt, TimeExt, VolumeExt, items, text};
pub use super::slim::Slim;
pub use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams};
pub use kube::{Api, Client, ResourceExt};
