//! Tests on real hosts, which need root. `tests/run` skips those marked `#[ignore]`, and `tests/run full` runs them too.

mod etcd;
mod many_machines;
mod one_control_plane;
mod smoke;
mod support;
mod three_control_planes;
mod with_arm64;
