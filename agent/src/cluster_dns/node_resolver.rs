//! The name servers that the kubelet gives to this node's DNS pods.

use crate::host::{files, flags, kubelet_settings, resolv_conf, service};
use crate::kubeadm::kubelet;
use crate::paths::Paths;

pub struct NodeResolver {
    /// The kubelet's `resolvConf`.
    pub file: String,
    /// The file is named by a flag, which overrides the kubelet's configuration.
    pub is_flag: bool,
    cluster_dns: Vec<String>,
}

impl NodeResolver {
    /// `None` if the kubelet does not run, gives pods no file, or has configuration in drop-ins.
    pub async fn of_running_kubelet(paths: &Paths) -> Option<Self> {
        let process = service::property(kubelet::UNIT, "MainPID").await.ok()?;
        let command = files::read_text(&paths.at(&format!("/proc/{process}/cmdline"))).ok()?;
        Self::of(paths, &command.replace('\0', " "))
    }

    pub fn of(paths: &Paths, kubelet_command: &str) -> Option<Self> {
        if flags::value(kubelet_command, &["--config-dir"]).is_some() {
            return None;
        }
        let settings = kubelet_settings::read(paths);
        let flag = flags::value(kubelet_command, &["--resolv-conf"]);
        let file = flag.or(settings.resolv_conf.as_deref());
        let file = file.unwrap_or(resolv_conf::OF_HOST).to_owned();
        (!file.is_empty()).then_some(NodeResolver {
            file,
            is_flag: flag.is_some(),
            cluster_dns: settings.cluster_dns.unwrap_or_default(),
        })
    }

    /// Whether CoreDNS can run with this resolv.conf. It exits without a name server, and when it would forward to itself.
    pub fn suits_dns(&self, text: &str) -> bool {
        let servers = resolv_conf::name_servers(text);
        let is_itself = |server: &str| {
            resolv_conf::is_loopback(server) || self.cluster_dns.iter().any(|it| it == server)
        };
        !servers.is_empty() && !servers.into_iter().any(is_itself)
    }

    /// Whether the kubelet's file has gone with systemd-resolved, and the host's can take its place.
    pub fn can_use_the_hosts_file(&self, paths: &Paths) -> bool {
        let is_gone = self.file == resolv_conf::OF_RESOLVED && !paths.at(&self.file).exists();
        let of_host = files::text_or_empty(&paths.at(resolv_conf::OF_HOST));
        is_gone && !self.is_flag && self.suits_dns(&of_host)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::temp_root::temp_paths;

    #[test]
    fn a_flag_overrides_the_configuration_and_no_pod_forwards_to_itself() {
        let (_root, paths) = temp_paths();
        let config = b"resolvConf: /etc/a\nclusterDNS: [10.96.0.10]\n";
        files::write_atomic(&paths.kubelet("config.yaml"), config, 0o600).unwrap();
        let file = |command| NodeResolver::of(&paths, command).map(|it| it.file);
        assert_eq!(file("kubelet").as_deref(), Some("/etc/a"));
        assert_eq!(file("kubelet --resolv-conf=/b").as_deref(), Some("/b"));
        assert_eq!(file("kubelet --resolv-conf="), None);
        assert_eq!(file("kubelet --config-dir /etc/kubelet.d"), None);

        let resolver = NodeResolver::of(&paths, "kubelet").unwrap();
        assert!(resolver.suits_dns("nameserver 192.0.2.1"));
        for text in [
            "",
            "nameserver 127.0.0.53",
            "nameserver 192.0.2.1\nnameserver 10.96.0.10",
        ] {
            assert!(!resolver.suits_dns(text), "{text}");
        }
    }
}
