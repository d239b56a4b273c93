//! `quorate-agent prepare-host`, which the kubelet's unit runs before each start. Configuration files are not enough: other files,
//! services and module blacklists override them at boot. This also updates nodes that an earlier release installed.

use crate::context::Context;
use crate::host::{files, flags, kernel, machine, swap};
use crate::kubeadm::kubelet;
use crate::kubeadm::layout::KUBELET_FLAGS;
use crate::paths::Paths;
use crate::state::markers;
use quorate_proto::v1::{Code, Problem};
use serde_json::Value;
use std::time::Duration;

const KUBELET_CONFIG: &str = "/var/lib/kubelet/config.yaml";
/// systemd's default limit for starting a unit.
const LIMIT: Duration = Duration::from_secs(90);

pub async fn prepare_host(paths: Paths) -> Result<(), Problem> {
    let is_member = markers::load(&paths).is_ok_and(|markers| !markers.cluster_id.is_empty());
    let name = kubelet::node_name(&paths).filter(|_| is_member);
    let named = name.map_or(Ok(()), |name| keep_node_name(&paths, &name));
    if !kernel::was_prepared(&paths) {
        return named;
    }
    let context = Context::standalone(paths, LIMIT);
    // A module that cannot be loaded must not keep the sysctls from being set. `quorate check` reports it.
    prepare(&context, &["all".to_owned()]).await.and(named)
}

/// kubeadm gives the kubelet its name only if that differs from the host name at the join. This adds the same flag once the host name has
/// changed, because the kubelet's certificate is valid for the old one only. systemd reads the file again for the kubelet itself.
fn keep_node_name(paths: &Paths, name: &str) -> Result<(), Problem> {
    const FLAG: &str = "--hostname-override";
    const START: &str = "KUBELET_KUBEADM_ARGS=\"";
    let texts = KUBELET_FLAGS.map(|file| files::text_or_empty(&paths.at(file)));
    let is_named = texts
        .iter()
        .any(|text| flags::value(text, &[FLAG]).is_some());
    if is_named || machine::hostname(paths).eq_ignore_ascii_case(name) || !texts[0].contains(START)
    {
        return Ok(());
    }
    let file = paths.at(KUBELET_FLAGS[0]);
    files::write_like(
        &file,
        &file,
        texts[0]
            .replace(START, &format!("{START}{FLAG}={name} "))
            .as_bytes(),
    )
}

/// From then on, this also runs before each start of the kubelet.
pub async fn prepare(context: &Context, ignored: &[String]) -> Result<(), Problem> {
    let kernel = kernel::prepare(context, ignored).await;
    match !swap::is_disabled(&context.paths) && refuses_swap(&context.paths) {
        true => kernel.and(swap::disable(context).await),
        false => kernel,
    }
}

/// What the kubelet has now but would lack after a reboot, on a host that quorate has not prepared.
pub fn lost_at_reboot(paths: &Paths) -> Option<Problem> {
    let mut lost = kernel::not_persistent(paths);
    if swap::starts_at_boot(paths) && refuses_swap(paths) {
        lost.push("/etc/fstab turns swap on".to_owned());
    }
    (!lost.is_empty() && !kernel::was_prepared(paths)).then(|| {
        let what = format!(
            "the node would not work after a reboot: {}",
            lost.join("; ")
        );
        Problem::new(Code::HostNotPersistent, what)
            .because("the setting was changed on the running system only")
    })
}

/// Whether the kubelet is certain not to start with swap.
fn refuses_swap(paths: &Paths) -> bool {
    let read = |path| files::read_text(&paths.at(path));
    let config = read(KUBELET_CONFIG).ok();
    let Some(config) = config.and_then(|text| quorate_proto::yaml::from_str::<Value>(&text).ok())
    else {
        return false;
    };
    let from_unit = std::env::var("KUBELET_EXTRA_ARGS");
    let mut flags = KUBELET_FLAGS.into_iter().flat_map(read).chain(from_unit);
    let overridden =
        |flags: String| flags.contains("--fail-swap-on=false") || flags.contains("--config-dir");
    config["failSwapOn"] != false && !flags.any(overridden)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::{context_at, write_at};
    use crate::testing::temp_root::temp_paths;

    #[tokio::test]
    async fn a_node_of_an_earlier_release_is_repaired_and_another_host_is_left_alone() {
        const FORWARDING: &str = "/proc/sys/net/ipv4/ip_forward";
        let (_root, paths) = temp_paths();
        write_at(&paths, "/proc/filesystems", "nodev\toverlay\n");
        write_at(&paths, "/proc/sys/net/bridge/bridge-nf-call-iptables", "1");
        write_at(&paths, FORWARDING, "0");
        write_at(&paths, KUBELET_CONFIG, "kind: KubeletConfiguration\n");
        prepare_host(paths.clone()).await.unwrap();
        assert!(!paths.at("/etc").exists());
        assert_eq!(files::read_text(&paths.at(FORWARDING)).unwrap(), "0");

        write_at(&paths, "/etc/modules-load.d/quorate.conf", "");
        write_at(&paths, "/etc/sysctl.d/99-quorate.conf", "");
        prepare_host(paths.clone()).await.unwrap();
        assert_eq!(files::read_text(&paths.at(FORWARDING)).unwrap(), "1");
        let files = std::fs::read_dir(paths.at("/etc/sysctl.d")).unwrap();
        let names = Vec::from_iter(files.flatten().map(|it| it.file_name()));
        assert!(
            names.len() == 1 && names[0] > *"99-sysctl.conf",
            "{names:?}"
        );
        assert!(paths.at("/etc/systemd/system/swap.d/quorate.conf").exists());
    }

    #[tokio::test]
    async fn settings_that_a_reboot_would_undo_are_named_until_the_host_is_prepared() {
        let (_root, paths) = temp_paths();
        let lost = || lost_at_reboot(&paths).unwrap_or_default().what;
        let named = || ["ip_forward", "swap"].map(|setting| lost().contains(setting));
        write_at(&paths, KUBELET_CONFIG, "kind: KubeletConfiguration\n");
        write_at(&paths, "/proc/sys/net/ipv4/ip_forward", "1\n");
        write_at(&paths, "/etc/sysctl.conf", "#net.ipv4.ip_forward=1\n");
        write_at(&paths, "/etc/fstab", "/swap.img none swap sw 0 0\n");
        assert_eq!(named(), [true, true], "{}", lost());

        write_at(
            &paths,
            "/etc/sysctl.d/k8s.conf",
            "net.ipv4.ip_forward   = 1\n",
        );
        assert_eq!(named(), [false, true], "{}", lost());
        let ignored = ["all".to_owned()];
        prepare(&context_at(&paths), &ignored).await.unwrap();
        assert_eq!(lost(), "");
        assert!(!swap::starts_at_boot(&paths));
    }

    #[test]
    fn the_kubelet_keeps_its_name_when_the_host_is_renamed() {
        let (_root, paths) = temp_paths();
        write_at(&paths, KUBELET_FLAGS[0], "KUBELET_KUBEADM_ARGS=\"--v=2\"");
        for (host, added) in [
            ("W1", ""),
            ("new", "--hostname-override=w1 "),
            ("newer", "--hostname-override=w1 "),
        ] {
            write_at(&paths, "/proc/sys/kernel/hostname", host);
            keep_node_name(&paths, "w1").unwrap();
            let text = files::read_text(&paths.at(KUBELET_FLAGS[0])).unwrap();
            assert_eq!(text, format!("KUBELET_KUBEADM_ARGS=\"{added}--v=2\""));
        }
    }

    #[test]
    fn swap_stays_if_the_kubelet_may_tolerate_it() {
        for (config, flags, refuses) in [
            (None, "", false),
            (Some("kind: KubeletConfiguration"), "", true),
            (Some("failSwapOn: true"), "", true),
            (Some("failSwapOn: false"), "", false),
            (
                Some("a: 1"),
                "KUBELET_EXTRA_ARGS=--fail-swap-on=false",
                false,
            ),
        ] {
            let (_root, paths) = temp_paths();
            if let Some(config) = config {
                write_at(&paths, KUBELET_CONFIG, config);
            }
            write_at(&paths, KUBELET_FLAGS[1], flags);
            assert_eq!(refuses_swap(&paths), refuses, "{config:?} {flags}");
        }
    }
}
