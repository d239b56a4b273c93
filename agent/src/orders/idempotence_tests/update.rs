//! Cases for the orders that write files and reboot.

use super::harness::{Case, TestEnv, case};
use quorate_proto::v1::Distribution::Kubeadm;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{NodeFile, Reboot, WriteFiles};

const FILE: &str = "/etc/audit-policy.yaml";

/// The administrator has a file of that name.
pub fn write_files() -> Case {
    let order = WriteFiles {
        digest: "files".into(),
        files: vec![NodeFile {
            path: FILE.into(),
            mode: 0o600,
        }],
        keep_earlier: false,
    };
    let setup = |env: &TestEnv<'_>| env.write(FILE, "old");
    case(Kubeadm, Action::WriteFiles(order), setup).with_files(&[(FILE, "new")])
}

pub fn reboot() -> Case {
    let order = Reboot {
        boot_id: "1".into(),
    };
    case(Kubeadm, Action::Reboot(order), |env| {
        env.write("/proc/sys/kernel/random/boot_id", "1");
    })
}
