//! `install.packages`.

use crate::support::fleets::FORM;
use anyhow::{Result, ensure};
use quorate_tests::lab::apt::{self, Debian};
use quorate_tests::product::Fleet;

/// It is small, and needs only the C library.
const PACKAGE: &str = "pipexec";

pub fn a_further_package_reaches_running_nodes(fleet: &Fleet) -> Result<()> {
    let file = fleet.applied()?;
    let worker = fleet.node("w1")?;
    let kubelet = worker.pid_of("kubelet")?;
    fleet.add_artifacts(&apt::alone(&[Debian::Bookworm], &[PACKAGE])?)?;
    let added = fleet.apply(&format!("{file}install: {{packages: [{PACKAGE}]}}\n"), FORM);
    fleet.apply(&file, FORM)?;
    added?;
    for node in [fleet.node("n1")?, worker] {
        let format = "--showformat=${Status}";
        let status = node.ok(["dpkg-query", "--show", format, PACKAGE])?;
        // A held package has the status "hold ok installed".
        ensure!(status == "install ok installed", "{node}: {status}");
    }
    ensure!(
        worker.pid_of("kubelet")? == kubelet,
        "the kubelet restarted"
    );
    Ok(())
}
