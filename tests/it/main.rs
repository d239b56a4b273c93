//! Tests on real hosts, which need root. [`catalog`] lists them, and `tests/run` builds the packages and calls this program.

mod catalog;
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

fn main() -> std::process::ExitCode {
    quorate_tests::runner::main(&catalog::tests())
}
