//! Tests on real hosts, which need root. `tests/run` skips those marked `#[ignore]`, and `tests/run full` runs them too.
//!
//! Plain `tests/run` starts them in alphabetical order, and `tests/run full` in that of the file `minutes`.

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
