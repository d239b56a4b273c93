//! The pages of a vendor's application, for a customer who need not know Kubernetes.
//!
//! An installation, an update and a change of the settings take the same way: `draft` collects the file, the licence and the settings,
//! `review` shows the plan and starts it, and `overview` follows it. `data` and `backups` look after the volumes, and `https` takes the host name.
//! `workloads` shows the pods and their logs.

pub mod backups;
pub mod commands;
pub mod data;
pub mod draft;
pub mod history;
pub mod https;
pub mod machines;
pub mod outbound;
pub mod overview;
pub mod passwords;
pub mod review;
mod sections;
pub mod workloads;
