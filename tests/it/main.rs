//! Tests on real hosts, which need root. `tests/run` skips those marked `#[ignore]`, and `tests/run full` runs them too.
//!
//! They start in alphabetical order, and one that needs the machine for itself holds up those after it. The names therefore keep
//! the tests that can share the machine together.

mod cloud_server;
mod etcd;
mod etcd_under_load;
mod many_machines;
mod one_control_plane;
mod opentofu;
mod smoke;
mod support;
mod three_control_planes;
mod with_arm64;
