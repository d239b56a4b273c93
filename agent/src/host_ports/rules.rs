//! Reads the NAT rules of the plugin `portmap`, which writes them with iptables or with nftables.

use super::attachment::{Attachment, HostPort};
use crate::host::tool::Tool;
use quorate_proto::v1::{Code, Problem};

/// The table `nat` also has kube-proxy's rules for every Service.
const MAX_BYTES: usize = 64 * 1024 * 1024;
const CHAIN: &str = "CNI-HOSTPORT-DNAT";
const NFT_TABLE: &str = "cni_hostport";

#[derive(Default)]
pub struct Rules {
    ipv4: Family,
    ipv6: Family,
}

#[derive(Default)]
struct Family {
    iptables: String,
    nftables: String,
}

impl Rules {
    /// Reads only the families that these pods use.
    pub async fn read(pods: &[Attachment]) -> Result<Self, Problem> {
        let addresses = || pods.iter().flat_map(|pod| &pod.addresses);
        let mut rules = Rules::default();
        if addresses().any(|it| it.is_ipv4()) {
            rules.ipv4 = Family::read("iptables-save", "ip").await?;
        }
        if addresses().any(|it| it.is_ipv6()) {
            rules.ipv6 = Family::read("ip6tables-save", "ip6").await?;
        }
        Ok(rules)
    }

    /// Whether each host port of the pod has its rules.
    pub fn forward_to(&self, pod: &Attachment) -> bool {
        pod.addresses.iter().all(|address| {
            let family = if address.is_ipv4() {
                &self.ipv4
            } else {
                &self.ipv6
            };
            let mut ports = pod.ports.iter().filter(|port| port.leads_to(address));
            ports.all(|port| {
                family.has_iptables_rules(&pod.sandbox, port)
                    || family.has_nftables_rules(&pod.sandbox, port)
            })
        })
    }
}

impl Family {
    /// The plugin uses the node's programs too, so one that is missing has written no rule.
    async fn read(save: &str, nft_family: &str) -> Result<Self, Problem> {
        let iptables = Tool::new(save).args(["-t", "nat"]).max_stdout(MAX_BYTES);
        let iptables = match iptables.ok().await {
            Ok(output) => output.stdout,
            Err(problem) if problem.code == Code::ToolMissing => String::new(),
            Err(problem) => return Err(problem),
        };
        // It fails if the table does not exist.
        let nftables = Tool::new("nft").args(["list", "table", nft_family, NFT_TABLE]);
        let nftables = nftables.ok().await.unwrap_or_default().stdout;
        Ok(Family { iptables, nftables })
    }

    /// `PREROUTING` leads to [`CHAIN`], and that to a chain of the pod's, which changes the destination.
    fn has_iptables_rules(&self, sandbox: &str, port: &HostPort) -> bool {
        let rules_of = |chain: &str| {
            let start = format!("-A {chain} ");
            self.iptables
                .lines()
                .filter(move |it| it.starts_with(&start))
        };
        let protocol = format!(" -p {} ", port.protocol.to_lowercase());
        let destination = format!(" --dport {} -j DNAT ", port.port);
        let changes_destination = |chain: &str| {
            rules_of(chain).any(|it| it.contains(&protocol) && it.contains(&destination))
        };
        let of_pod = rules_of(CHAIN).filter(|it| it.contains(sandbox) && it.contains(&protocol));
        let mut chains = of_pod.filter_map(|rule| rule.rsplit(' ').next());
        rules_of("PREROUTING").any(|it| it.ends_with(CHAIN)) && chains.any(changes_destination)
    }

    fn has_nftables_rules(&self, sandbox: &str, port: &HostPort) -> bool {
        let destination = format!("{} dport {} dnat ", port.protocol.to_lowercase(), port.port);
        let mut lines = self.nftables.lines();
        lines.any(|it| it.contains(sandbox) && it.contains(&destination))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host_ports::attachment::{PLUGIN, example, parse};

    const IPTABLES: [&str; 3] = [
        "-A PREROUTING -m addrtype --dst-type LOCAL -j CNI-HOSTPORT-DNAT",
        r#"-A CNI-HOSTPORT-DNAT -p tcp -m comment --comment "dnat name: \"pods\" id: \"0a1b\"" -m multiport --dports 2222 -j CNI-DN-77"#,
        "-A CNI-DN-77 -p tcp -m tcp --dport 2222 -j DNAT --to-destination 10.244.0.5:22",
    ];

    fn ipv4(iptables: &str, nftables: &str) -> Rules {
        Rules {
            ipv4: Family {
                iptables: iptables.to_owned(),
                nftables: nftables.to_owned(),
            },
            ..Rules::default()
        }
    }

    #[test]
    fn a_port_is_lost_with_any_of_its_rules() {
        let pod = parse(&example(PLUGIN, &["10.244.0.5/24"])).unwrap();
        let whole = IPTABLES.join("\n");
        assert!(ipv4(&whole, "").forward_to(&pod));
        for rule in IPTABLES {
            assert!(
                !ipv4(&whole.replace(rule, ""), "").forward_to(&pod),
                "{rule}"
            );
        }
        let of_other_pod = whole.replace("0a1b", "ffff");
        assert!(!ipv4(&of_other_pod, "").forward_to(&pod));
        let nftables = r#"tcp dport 2222 dnat to 10.244.0.5:22 comment "0a1b""#;
        assert!(ipv4("", nftables).forward_to(&pod));
    }

    #[test]
    fn each_family_needs_its_rules_unless_the_port_is_on_one_address() {
        let rules = ipv4(&IPTABLES.join("\n"), "");
        let dual = example(PLUGIN, &["10.244.0.5/24", "fd00::5/64"]);
        assert!(!rules.forward_to(&parse(&dual).unwrap()));
        let on_one = dual.replace(r#""HostIP":"""#, r#""HostIP":"192.0.2.1""#);
        assert!(rules.forward_to(&parse(&on_one).unwrap()));
    }
}
