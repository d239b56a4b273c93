//! The agent's orders against a real API server and real Helm, without hosts. Each test has a control plane of its own.

mod charts;
mod claims;
mod client;
mod custom_resources;
mod growth;
mod helm_model;
mod manifests;
mod migrations;
mod nodes;
mod packed_files;
mod support;
mod traffic;
mod volumes;
