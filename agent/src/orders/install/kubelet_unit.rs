//! Sets up the kubelet's systemd unit, unless a package or the administrator provides it.

use crate::context::Context;
use crate::host::files::{self, write_config};
use crate::host::service;
use crate::kubeadm::kubelet;
use crate::kubernetes::local_api_server::is_in_cluster;
use crate::paths::Paths;
use crate::state::markers;
use quorate_proto::v1::{ArtifactRef, Problem};

/// Where quorate installs plain binaries.
pub const FOLDER: &str = "/usr/local/bin";
pub const UNIT: &str = "/etc/systemd/system/kubelet.service";
const UNIT_DROPIN: &str = "/etc/systemd/system/kubelet.service.d/10-kubeadm.conf";
/// Used instead when the administrator has a drop-in of that name. It sorts later, so that the delivered kubelet runs.
pub(super) const SECOND_DROPIN: &str = "/etc/systemd/system/kubelet.service.d/11-quorate.conf";
pub const UNIT_FILES: [&str; 3] = [UNIT, UNIT_DROPIN, SECOND_DROPIN];
/// The locations of the packaged drop-in, which `UNIT_DROPIN` overrides.
const PACKAGED_DROPINS: [&str; 2] = [
    "/usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf",
    "/lib/systemd/system/kubelet.service.d/10-kubeadm.conf",
];
/// Where the kubelet's package installs the binary.
const PACKAGED_FOLDER: &str = "/usr/bin";

/// The unit from the upstream package, except for the path of the binary.
const UNIT_TEXT: &str = "\
[Unit]
Description=kubelet: The Kubernetes Node Agent
Documentation=https://kubernetes.io/docs/
Wants=network-online.target
After=network-online.target

[Service]
ExecStart=/usr/local/bin/kubelet
Restart=always
StartLimitInterval=0
RestartSec=10

[Install]
WantedBy=multi-user.target
";

/// The header of drop-ins that quorate writes.
const MANAGED_HEADER: &str = "# Written by quorate";

const UNIT_DROPIN_TEXT: &str = r#"# Written by quorate as kubeadm's package ships it.
[Service]
Environment="KUBELET_KUBECONFIG_ARGS=--bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --kubeconfig=/etc/kubernetes/kubelet.conf"
Environment="KUBELET_CONFIG_ARGS=--config=/var/lib/kubelet/config.yaml"
# Written by kubeadm when the node joins.
EnvironmentFile=-/var/lib/kubelet/kubeadm-flags.env
# For the administrator.
EnvironmentFile=-/etc/default/kubelet
ExecStart=
ExecStart=/usr/local/bin/kubelet $KUBELET_KUBECONFIG_ARGS $KUBELET_CONFIG_ARGS $KUBELET_KUBEADM_ARGS $KUBELET_EXTRA_ARGS
"#;

/// Enables the kubelet's unit so that it starts at boot, but does not start it before it is configured. If `packaged`, the kubelet's
/// package provides and enables the unit.
pub async fn ensure(
    context: &Context,
    chosen: &[&ArtifactRef],
    packaged: bool,
) -> Result<(), Problem> {
    let plain = chosen.iter().any(|artifact| artifact.name == "kubelet");
    let changed = match (plain, packaged) {
        (true, _) if has_own_command(&context.paths)? => keep_own_command(context).await?,
        (true, _) => write_plain_unit(context)?,
        (false, true) => ensure_kubeadm_drop_in(context)?,
        (false, false) => return Ok(()),
    };
    // An earlier run may have been interrupted between writing and reloading.
    if changed || service::property(kubelet::UNIT, "NeedDaemonReload").await? == "yes" {
        service::daemon_reload().await?;
    }
    match plain {
        true => service::enable(kubelet::UNIT).await,
        false => Ok(()),
    }
}

/// A unit or drop-in that the administrator wrote stays as it is. Returns whether anything changed.
fn write_plain_unit(context: &Context) -> Result<bool, Problem> {
    let has_unit = context.paths.at(UNIT).symlink_metadata().is_ok();
    let unit = !has_unit && write_config(context, UNIT, UNIT_TEXT)?;
    let drop_in = match has_foreign_drop_in(context)? {
        true => SECOND_DROPIN,
        false => UNIT_DROPIN,
    };
    Ok(write_config(context, drop_in, UNIT_DROPIN_TEXT)? || unit)
}

/// Whether the node has joined with a kubelet that the administrator has set up, as in an adopted cluster.
fn has_own_command(paths: &Paths) -> Result<bool, Problem> {
    let markers = markers::load(paths)?;
    let is_ours = |file: &&str| {
        files::read_text(&paths.at(file)).is_ok_and(|it| it.starts_with(MANAGED_HEADER))
    };
    Ok(is_in_cluster(paths, &markers) && ![UNIT_DROPIN, SECOND_DROPIN].iter().any(is_ours))
}

/// Makes the unit run the delivered kubelet with the arguments that it has. Returns whether anything changed.
async fn keep_own_command(context: &Context) -> Result<bool, Problem> {
    match with_delivered_kubelet(&service::property(kubelet::UNIT, "ExecStart").await?) {
        Some(text) => write_config(context, SECOND_DROPIN, &text),
        None => Ok(false),
    }
}

/// `shown` is `ExecStart` as systemd prints it. `None` if it runs the delivered kubelet already, or a wrapper.
fn with_delivered_kubelet(shown: &str) -> Option<String> {
    let (command, _) = shown.split_once("argv[]=")?.1.split_once(" ; ")?;
    let (program, arguments) = command.split_once(' ')?;
    let delivered = format!("{FOLDER}/kubelet");
    (program != delivered && program.ends_with("/kubelet")).then(|| {
        let arguments = arguments.replace('%', "%%");
        format!("# This node's own command, with the kubelet that quorate installed.\n[Service]\nExecStart=\nExecStart={delivered} {arguments}\n")
    })
}

/// Whether the drop-in comes from the administrator or from an older package.
fn has_foreign_drop_in(context: &Context) -> Result<bool, Problem> {
    let current = files::read_optional(&context.paths.at(UNIT_DROPIN))?;
    Ok(current.is_some_and(|text| !text.starts_with(MANAGED_HEADER.as_bytes())))
}

/// A packaged kubelet finds kubeadm's configuration through a drop-in from the kubeadm package. If kubeadm is not installed as a
/// package, quorate writes that drop-in. Returns whether anything changed.
fn ensure_kubeadm_drop_in(context: &Context) -> Result<bool, Problem> {
    let file = context.paths.at(UNIT_DROPIN);
    let current = files::read_optional(&file)?;
    files::remove(&context.paths.at(SECOND_DROPIN))?;
    if has_foreign_drop_in(context)? {
        return Ok(false);
    }
    let exists = |path: &&str| context.paths.at(path).exists();
    if !PACKAGED_DROPINS.iter().any(exists) {
        let text = UNIT_DROPIN_TEXT.replace(FOLDER, PACKAGED_FOLDER);
        return write_config(context, UNIT_DROPIN, &text);
    }
    files::remove(&file)?;
    Ok(current.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::{context_at, write_at};
    use crate::testing::temp_root::temp_paths;
    use std::fs;

    #[test]
    fn a_packaged_kubelet_gets_exactly_one_kubeadm_drop_in() {
        let ours = UNIT_DROPIN_TEXT.replace(FOLDER, PACKAGED_FOLDER);
        assert!(ours.contains("ExecStart=/usr/bin/kubelet $KUBELET_KUBECONFIG_ARGS"));
        let ours = Some(&*ours);
        let by_hand = Some("[Service]");
        let of_program = Some(UNIT_DROPIN_TEXT);
        for (name, package_has_one, current, changes, after) in [
            ("kubeadm is a program", false, None, true, ours),
            ("again", false, ours, false, ours),
            ("the kubelet was a binary", false, of_program, true, ours),
            ("both are packages", true, None, false, None),
            ("kubeadm became a package", true, ours, true, None),
            ("by hand", false, by_hand, false, by_hand),
        ] {
            let (_root, paths) = temp_paths();
            let file = paths.at(UNIT_DROPIN);
            if let Some(text) = current {
                files::write_if_changed(&file, text.as_bytes(), 0o644).expect("written");
            }
            if package_has_one {
                write_at(&paths, PACKAGED_DROPINS[0], "[Service]");
            }
            let context = context_at(&paths);
            assert_eq!(ensure_kubeadm_drop_in(&context), Ok(changes), "{name}");
            assert_eq!(fs::read_to_string(&file).ok().as_deref(), after, "{name}");
        }
    }

    #[test]
    fn the_administrators_unit_and_drop_in_stay() {
        let (_root, paths) = temp_paths();
        let context = context_at(&paths);
        let read = |path| files::read_text(&context.paths.at(path)).expect("there");
        for path in [UNIT, UNIT_DROPIN] {
            write_config(&context, path, "[Service]\nNice=-5\n").expect("written");
        }
        assert_eq!(write_plain_unit(&context), Ok(true));
        assert_eq!(write_plain_unit(&context), Ok(false));
        assert_eq!([UNIT, UNIT_DROPIN].map(read), ["[Service]\nNice=-5\n"; 2]);
        assert_eq!(read(SECOND_DROPIN), UNIT_DROPIN_TEXT);
    }

    #[test]
    fn a_kubelet_in_another_directory_keeps_its_arguments() {
        let shown = |program: &str| {
            format!(
                "{{ path={program} ; argv[]={program} --eviction-hard=a<5% $MORE ; ignore_errors=no }}"
            )
        };
        let text = with_delivered_kubelet(&shown("/usr/bin/kubelet")).unwrap();
        assert!(
            text.ends_with(
                "ExecStart=\nExecStart=/usr/local/bin/kubelet --eviction-hard=a<5%% $MORE\n"
            ),
            "{text}"
        );
        assert!(!text.starts_with(MANAGED_HEADER));
        assert_eq!(
            with_delivered_kubelet(&shown("/usr/local/bin/kubelet")),
            None
        );
    }
}
