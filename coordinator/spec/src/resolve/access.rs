//! The `proxy` and `registries` sections. They may hold passwords, so no message quotes their values.

use crate::file::{self, ClusterFile};
use crate::syntax::{is_word, split_url};
use crate::{FieldError, Spec, subnets};
use quorate_proto::v1::{NetworkAccess, NodeConfig, Proxy, Registry};
use std::collections::BTreeMap;

/// An environment variable may have 128 KiB, and neither apt nor containerd calls a worker by its address.
const MAX_EXEMPT_NODES: usize = 200;

pub fn resolve(
    file: &ClusterFile,
    attachments: &BTreeMap<String, String>,
) -> Result<NetworkAccess, FieldError> {
    if !file.distribution.has_kubernetes() && !file.registries.is_empty() {
        return Err((
            "registries",
            "a standalone etcd cluster runs no containers".to_owned(),
        ));
    }
    let registry = |(host, section): (&String, _)| {
        let resolved = registry(section, attachments).map_err(|what| format!("{host} {what}"));
        registry_host(host).and_then(|host| Ok((host, resolved?)))
    };
    let registries: Result<_, String> = file.registries.iter().map(registry).collect();
    Ok(NetworkAccess {
        proxy: file.proxy.as_ref().map(proxy).transpose()?,
        registries: registries.map_err(|what| ("registries", what))?,
    })
}

fn proxy(section: &file::Proxy) -> Result<Proxy, FieldError> {
    let url = |field, url: Option<&file::Secret>| {
        match url {
        None => Ok(String::new()),
        Some(url) if split_url(&url.0).is_some() => Ok(url.0.clone()),
        Some(_) => Err((field, "it is not a URL such as http://proxy.example.com:3128; percent-encode special characters in a password".to_owned())),
    }
    };
    let http = url("proxy.http", section.http.as_ref())?;
    let https = url(
        "proxy.https",
        section.https.as_ref().or(section.http.as_ref()),
    )?;
    if https.is_empty() {
        return Err(("proxy", "it needs http, https or both".to_owned()));
    }
    let entries = section.no_proxy.iter().flat_map(|it| it.split(','));
    let no_proxy = listed_exceptions(entries).map_err(|what| ("proxy.noProxy", what))?;
    Ok(Proxy {
        http,
        https,
        no_proxy,
    })
}

/// Checks the exceptions from a proxy that a user has listed.
pub fn listed_exceptions<'a>(
    entries: impl Iterator<Item = &'a str>,
) -> Result<Vec<String>, String> {
    // Most programs know no wildcard, and a leading dot means the same.
    let entries = entries.map(|it| it.trim().replace("*.", "."));
    let no_proxy: Vec<String> = entries.filter(|it| !it.is_empty()).collect();
    let is_valid = |it: &str| {
        it.bytes()
            .all(|b| b.is_ascii_alphanumeric() || b".-_:/[]".contains(&b))
    };
    match no_proxy.iter().find(|it| !is_valid(it)) {
        Some(it) => Err(format!(
            "{it:?} is not a host, a domain, an address or a subnet"
        )),
        None => Ok(no_proxy),
    }
}

fn registry_host(host: &str) -> Result<String, String> {
    match is_word(host.trim_start_matches('['), b".-:]") {
        true if host == "index.docker.io" => Ok("docker.io".to_owned()),
        true => Ok(host.to_ascii_lowercase()),
        false => Err("each key must be a registry's host as it appears in image names, such as docker.io or registry.example.com:5000, without a scheme or a path".to_owned()),
    }
}

fn registry(
    section: &file::Registry,
    attachments: &BTreeMap<String, String>,
) -> Result<Registry, String> {
    let read = |path: &String| {
        attachments.get(path).ok_or(format!(
            "needs {path}, which was not sent with the cluster file"
        ))
    };
    let mirror = |mirror: &String| {
        let url = match mirror.contains("://") {
            true => mirror.trim_end_matches('/').to_owned(),
            false => format!("https://{}", mirror.trim_end_matches('/')),
        };
        match split_url(&url) {
            Some((host, _)) if !host.contains('@') => Ok(url),
            Some(_) | None => Err(
                "has a mirror that is not a URL, or that contains credentials; put those under the mirror's own host",
            ),
        }
    };
    let ca_pem = section.ca.as_ref().map(read).transpose()?.cloned();
    if ca_pem.as_ref().is_some_and(|it| {
        it.contains("PRIVATE KEY") || !quorate_pki::inspect_pem(it).is_ok_and(|it| !it.is_empty())
    }) {
        return Err("has a ca that is not a file of PEM certificates".to_owned());
    }
    let password = match (&section.username, &section.password, &section.password_file) {
        (None, None, None) => "",
        (Some(_), Some(password), None) => &password.0,
        (Some(_), None, Some(path)) => read(path)?.trim_end_matches(['\r', '\n']),
        _ => return Err("needs username together with either password or passwordFile".to_owned()),
    };
    Ok(Registry {
        mirrors: section
            .mirrors
            .iter()
            .map(mirror)
            .collect::<Result<_, _>>()?,
        ca_pem: ca_pem.unwrap_or_default(),
        username: section.username.clone().unwrap_or_default(),
        password: password.to_owned(),
    })
}

/// What the node gets, or `None` if nothing concerns it. The proxy's exceptions are completed here and not when the file is resolved, so
/// that a join changes nothing on the other nodes.
pub fn for_node(spec: &Spec, node: &NodeConfig) -> Option<NetworkAccess> {
    let mut access = spec.access.clone();
    if !node.member && !node.worker {
        access.registries.clear();
    }
    if let Some(proxy) = &mut access.proxy {
        let own = exceptions(spec, &proxy.no_proxy);
        proxy.no_proxy.extend(own);
    }
    (access != NetworkAccess::default()).then_some(access)
}

/// The cluster's own subnets and names.
fn exceptions(spec: &Spec, given: &[String]) -> Vec<String> {
    let cluster = &spec.cluster;
    let mut all = Vec::from(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
    if spec.has_kubernetes() {
        let subnets = [&cluster.pod_subnet, &cluster.service_subnet].into_iter();
        all.extend(
            subnets
                .flat_map(|it| it.split_terminator(','))
                .map(str::to_owned),
        );
        all.extend([".svc".to_owned(), format!(".{}", cluster.dns_domain)]);
    }
    all.extend(cluster.endpoint.iter().map(|it| it.host.clone()));
    all.extend(
        spec.virtual_ip
            .iter()
            .chain(&cluster.extra_names)
            .map(|it| it.trim_start_matches('*').to_owned()),
    );
    let nodes = spec
        .nodes
        .iter()
        .take(MAX_EXEMPT_NODES)
        .map(|it| &it.config);
    all.extend(nodes.flat_map(|it| [it.name.clone(), it.address.clone()]));
    // apt knows no subnets.
    let source = spec
        .apt
        .iter()
        .flat_map(|it| it.line.split_whitespace())
        .find_map(split_url);
    let host = source.and_then(|(authority, _)| authority.rsplit('@').next()?.split(':').next());
    all.extend(
        host.filter(|host| given.iter().any(|it| subnets::has_address(it, host)))
            .map(str::to_owned),
    );
    let mut seen = std::collections::BTreeSet::from_iter(given.iter().cloned());
    all.retain(|it| seen.insert(it.clone()));
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "name: c\ndistribution: kubeadm\nversion: v1.33.4\nnodes: [{name: cp1, address: 10.0.0.1, roles: [control-plane]}]\n";

    fn spec(more: &str) -> Result<Spec, String> {
        let attachments = BTreeMap::from([("password".to_owned(), "hunter2\n".to_owned())]);
        let resolved = crate::resolve::resolve(&format!("{FILE}{more}"), &attachments, &|_| None);
        resolved.map_err(|problems| format!("{problems:?}"))
    }

    #[test]
    fn the_exceptions_are_completed_with_the_clusters_own() {
        let spec = spec("proxy: {http: 'http://proxy:3128', noProxy: '*.example.com,192.168.0.0/16'}\ninstall: {apt: {uri: 'http://192.168.1.1:81/apt', suite: /, key: password}}").unwrap();
        let proxy = for_node(&spec, &spec.nodes[0].config)
            .unwrap()
            .proxy
            .unwrap();
        assert_eq!(proxy.https, "http://proxy:3128");
        assert_eq!(
            proxy.no_proxy.join(","),
            ".example.com,192.168.0.0/16,localhost,127.0.0.1,::1,10.244.0.0/16,10.96.0.0/12,.svc,.cluster.local,10.0.0.1,cp1,192.168.1.1"
        );
    }

    #[test]
    fn a_password_is_read_from_its_file_and_never_printed() {
        let spec = spec("registries: {r.example.com: {username: me, passwordFile: password, mirrors: m.example.com}}").unwrap();
        let registry = &spec.access.registries["r.example.com"];
        assert_eq!(
            (&*registry.password, &*registry.mirrors[0]),
            ("hunter2", "https://m.example.com")
        );
        assert!(!format!("{spec:?}").contains("hunter2"));
    }

    #[test]
    fn errors_name_the_mistake_and_quote_no_password() {
        for (more, expected) in [
            ("proxy: {http: 'me:hunter2@proxy:3128'}", "proxy.http"),
            ("proxy: {http: 'http://me:hunter2@proxy', ftp: x}", "ftp"),
            ("proxy: 'http://me:hunter2@proxy'", "line 5"),
            ("registries: {r: {password: hunter2}}", "needs username"),
            ("registries: {r: {password: hunter2, user: me}}", "user"),
            (
                "registries: {r: {mirrors: ['https://me:hunter2@m']}}",
                "contains credentials",
            ),
            (
                "registries: {'https://me:hunter2@r': {}}",
                "without a scheme",
            ),
            ("registries: {r: {ca: password}}", "PEM"),
        ] {
            let error = spec(more).unwrap_err();
            assert!(
                error.contains(expected) && !error.contains("hunter2"),
                "{more}: {error}"
            );
        }
    }
}
