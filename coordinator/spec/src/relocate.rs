//! Moves the cluster file of a backup to new machines (pure).

use super::file::{ClusterFile, Role};
use quorate_proto::v1::{Code, Problem};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

pub use quorate_proto::moves::{Moves, apply};

/// `machines` has the addresses of the connected machines. A node gets the first address of the same family from the machine with its name.
pub fn moves(
    file: &ClusterFile,
    machines: &BTreeMap<String, Vec<String>>,
    virtual_ip: Option<IpAddr>,
) -> Result<Moves, Problem> {
    let missing = Vec::from_iter(
        file.nodes
            .iter()
            .map(|it| it.name.as_str())
            .filter(|it| !machines.contains_key(*it)),
    );
    if let Some(first) = missing.first() {
        return Err(Problem::new(Code::RefusedUnreachable, format!("no machine is connected as {}", missing.join(", "))).next(format!(
            "enroll a new machine under each name: quorate token create --node {first}\n\
             for other names or fewer nodes, edit the output of `quorate cluster export {}`, and pass it with -f",
            file.name
        )));
    }
    let mut moves = Moves::new();
    for node in &file.nodes {
        let own = Vec::from_iter(
            machines[&node.name]
                .iter()
                .filter_map(|it| it.parse::<IpAddr>().ok()),
        );
        for text in node
            .address
            .iter()
            .flat_map(|it| it.split(','))
            .map(|it| it.trim_matches([' ', '[', ']']))
        {
            let old = text.parse::<IpAddr>().ok().filter(|it| !own.contains(it));
            let new = old.and_then(|old| own.iter().find(|it| it.is_ipv4() == old.is_ipv4()));
            moves.extend(new.map(|it| (text.to_owned(), *it)));
        }
    }
    if let Some(new) = virtual_ip {
        let old = file.load_balancer.virtual_ip.clone();
        let none = Problem::new(Code::RefusedRestore, "the cluster has no virtual IP")
            .next("omit --virtual-ip, or pass a changed file with -f");
        moves.insert(old.ok_or(none)?, new);
    }
    Ok(moves)
}

fn provider_ids(file: &ClusterFile) -> BTreeSet<&str> {
    let all = file
        .nodes
        .iter()
        .filter_map(|node| node.provider_id.as_deref());
    all.filter(|id| !id.is_empty()).collect()
}

/// Empties each `providerID`, because it names a lost machine, or a live one in a rehearsal.
pub fn without_provider_ids(text: &str, lost: &ClusterFile) -> String {
    let ids = provider_ids(lost);
    ["providerID", "providerId"]
        .into_iter()
        .fold(text.to_owned(), |text, key| {
            let parts = text.split(key).enumerate().map(|(at, part)| {
                let value = part.trim_start_matches(|letter: char| {
                    letter.is_whitespace() || "\"':>|-".contains(letter)
                });
                // Of two IDs that begin alike, the longer comes last.
                match ids.iter().rfind(|id| at > 0 && value.starts_with(**id)) {
                    Some(id) => part.replacen(*id, "", 1),
                    None => part.to_owned(),
                }
            });
            Vec::from_iter(parts).join(key)
        })
}

/// One warning for each text that still has a virtual IP or a node's address that `file` has given up. It quotes nothing, because the
/// texts may be secret. Provider IDs that are kept or dropped get one too.
pub fn leftovers(
    lost: &ClusterFile,
    file: &ClusterFile,
    texts: &BTreeMap<String, String>,
) -> Vec<String> {
    let before = addresses(lost);
    let now = addresses(file);
    let mut warnings = Vec::new();
    let old_ids = provider_ids(lost);
    let new_ids = provider_ids(file);
    if !old_ids.is_empty() && new_ids.is_empty() {
        warnings.push("the nodes get no providerID, because the backup's name the earlier machines; if the cloud's controller cannot find a machine by its name, pass a file with the new ones with -f".to_owned());
    }
    for id in old_ids.intersection(&new_ids) {
        warnings.push(format!("the cluster file still has the backup's providerID {id}; unless the new machine has it too, the cloud's controllers will act on the earlier one"));
    }
    for (owner, old) in before.difference(&now) {
        // A node has only been renamed.
        if now
            .difference(&before)
            .any(|(name, address)| address == old && before.iter().all(|known| known.0 != *name))
        {
            continue;
        }
        let stands_in = |line: &str| {
            let mut words = line.split(|letter: char| {
                !(letter.is_ascii_alphanumeric()
                    || letter == '.'
                    || (letter == ':' && old.is_ipv6()))
            });
            // A name such as shop.10.0.0.1.nip.io counts too.
            let dotted = format!(".{old}.");
            words.any(|word| {
                word.parse::<IpAddr>().ok() == Some(*old)
                    || (word.contains('.') && format!(".{word}.").contains(&dotted))
            })
        };
        // Most texts are long manifests without the address.
        let start = old.to_string();
        for (name, text) in texts
            .iter()
            .filter(|(_, text)| old.is_ipv6() || text.contains(&start))
        {
            let lines = text
                .lines()
                .zip(1_usize..)
                .filter(|(line, _)| stands_in(line));
            let lines = Vec::from_iter(lines.map(|(_, number)| number.to_string()));
            if !lines.is_empty() {
                warnings.push(format!(
                    "{name}, line {}, still has {old}, which was {owner}",
                    lines.join(", ")
                ));
            }
        }
    }
    warnings
}

fn addresses(file: &ClusterFile) -> BTreeSet<(String, IpAddr)> {
    let nodes = file
        .nodes
        .iter()
        .map(|node| (format!("the address of {}", node.name), &node.address));
    let mut found = BTreeSet::new();
    for (owner, list) in
        nodes.chain([("the virtual IP".to_owned(), &file.load_balancer.virtual_ip)])
    {
        let parts = list
            .iter()
            .flat_map(|list| list.split([',', ' ', '[', ']', '/']));
        found.extend(parts.filter_map(|part| Some((owner.clone(), part.parse::<IpAddr>().ok()?))));
    }
    found
}

/// Fails if the file changes what the backup's data or keys depend on.
pub fn ensure_same_cluster(lost: &ClusterFile, file: &ClusterFile) -> Result<(), Problem> {
    let fixed = |it: &ClusterFile| {
        let has_etcd_nodes = it.nodes.iter().any(|it| it.roles.contains(&Role::Etcd));
        let version = it
            .version
            .as_deref()
            .filter(|_| it.distribution.has_kubernetes());
        let text = |it: Option<&str>| it.unwrap_or("unset").to_owned();
        [
            ("name", it.name.clone()),
            (
                "distribution",
                format!("{:?}", it.distribution).to_lowercase(),
            ),
            (
                "version",
                text(version.map(|it| it.trim_start_matches('v'))),
            ),
            (
                "nodes",
                (if has_etcd_nodes {
                    "with the role etcd"
                } else {
                    "without the role etcd"
                })
                .to_owned(),
            ),
            (
                "kubernetes.podSubnet",
                text(it.kubernetes.pod_subnet.as_deref()),
            ),
            (
                "kubernetes.serviceSubnet",
                text(it.kubernetes.service_subnet.as_deref()),
            ),
            (
                "kubernetes.dnsDomain",
                text(it.kubernetes.dns_domain.as_deref()),
            ),
        ]
    };
    match fixed(lost)
        .into_iter()
        .zip(fixed(file))
        .find(|(old, new)| old != new)
    {
        None => Ok(()),
        Some(((field, old), _)) => Err(Problem::new(
            Code::RefusedRestore,
            format!("a restore cannot change {field}"),
        )
        .at(format!("cluster file, {field}"))
        .next(format!(
            "write it as it was at the time of the backup: {old}"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::parse;

    const FILE: &str = "{name: c, distribution: kubeadm, version: v1.33.4, endpoint: '10.0.0.10:8443', loadBalancer: {virtualIP: 10.0.0.10},
        proxy: {http: 'http://110.0.0.1:3128', noProxy: [10.0.0.1/24]},
        nodes: [{name: a, address: '10.0.0.1,fd00::1', roles: [control-plane]}, {name: b, address: 10.0.0.2, roles: [worker]}, {name: c, roles: [worker]}]}";

    fn machines(all: &[(&str, &str)]) -> BTreeMap<String, Vec<String>> {
        all.iter()
            .map(|(name, list)| {
                (
                    name.to_string(),
                    list.split(' ').map(str::to_owned).collect(),
                )
            })
            .collect()
    }

    #[test]
    fn addresses_move_at_once_and_only_as_a_whole() {
        let machines = machines(&[
            ("a", "fd01::1 10.0.0.2"),
            ("b", "10.0.0.1"),
            ("c", "10.0.0.3"),
        ]);
        let moves = moves(&parse(FILE).unwrap(), &machines, "10.1.0.9".parse().ok()).unwrap();
        let expected = FILE
            .replace("10.0.0.10", "10.1.0.9")
            .replace("address: 10.0.0.2", "address: 10.0.0.1")
            .replace("10.0.0.1,fd00", "10.0.0.2,fd01");
        assert_eq!(apply(FILE, &moves), expected);
    }

    #[test]
    fn provider_ids_do_not_move() {
        let text = "name: c\ndistribution: kubeadm\nnodes:
  - {name: a, providerID: 'aws:///i-1', roles: [control-plane]}
  - {name: b, providerId: aws:///i-12, roles: [worker]}
  - name: c
    providerID: c
    roles: [worker]\n";
        let lost = parse(text).unwrap();
        let moved = parse(&without_provider_ids(text, &lost)).unwrap();
        assert!(provider_ids(&moved).is_empty() && moved.nodes[2].name == "c");
        let warnings = |file| leftovers(&lost, file, &BTreeMap::new()).len();
        assert_eq!((warnings(&moved), warnings(&lost)), (1, 3));
    }

    #[test]
    fn each_place_of_an_old_address_is_named() {
        let moved = FILE
            .replace("10.0.0.10", "10.1.0.9")
            .replace("fd00", "fd01");
        let text = "a: 10.0.0.100, 110.0.0.10, 10.0.0.2\nb: [10.0.0.10/32]\nc: http://shop.10.0.0.10.nip.io:80\nd: '[FD00:0::1]:80'";
        let texts = BTreeMap::from([("values.yaml".to_owned(), text.to_owned())]);
        assert_eq!(
            leftovers(&parse(FILE).unwrap(), &parse(&moved).unwrap(), &texts),
            [
                "values.yaml, line 4, still has fd00::1, which was the address of a",
                "values.yaml, line 2, 3, still has 10.0.0.10, which was the virtual IP"
            ]
        );
    }

    #[test]
    fn a_missing_machine_and_a_changed_version_are_named() {
        let lost = parse(FILE).unwrap();
        assert_eq!(
            moves(&lost, &machines(&[("b", "10.0.0.2")]), None)
                .unwrap_err()
                .what,
            "no machine is connected as a, c"
        );
        assert!(
            ensure_same_cluster(&lost, &parse(&FILE.replace("v1.33.4", "1.33.4")).unwrap()).is_ok()
        );
        let problem =
            ensure_same_cluster(&lost, &parse(&FILE.replace("v1.33.4", "v1.34.0")).unwrap())
                .unwrap_err();
        assert!(problem.next.ends_with("1.33.4"), "{problem}");
    }
}
