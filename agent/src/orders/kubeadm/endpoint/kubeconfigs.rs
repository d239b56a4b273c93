//! Decides which kubeconfigs of a node must use the endpoint, and computes their new content.

use super::url;
use crate::kubeadm::layout::KUBELET_CONF;
use crate::kubernetes::endpoint::{HostPort, is_local_proxy, kind};
use crate::kubernetes::kubeconfig::{current_server, split_url, with_endpoint};
use quorate_proto::v1::EndpointRefKind;

/// Returns the new text of a kubeadm kubeconfig, or `None` if it is unchanged. `own` is the address of this node's API server, if any.
pub fn rewrite_kubeadm(
    name: &str,
    text: &str,
    endpoint: &HostPort,
    own: Option<&HostPort>,
) -> Result<Option<String>, String> {
    let server = split_url(&current_server(text)?).ok_or("its server is not https://HOST:PORT")?;
    // With the node-local proxy, a control plane's kubelet outlives its API server. Without it, the kubelet goes back to that server.
    match own.filter(|_| name == KUBELET_CONF) {
        Some(_) if is_local_proxy(endpoint) => return with_endpoint(text, &url(endpoint)),
        Some(own) if is_local_proxy(&server) => return with_endpoint(text, &url(own)),
        Some(_) | None => {}
    }
    match kind(name, &server, own) {
        EndpointRefKind::Follows => with_endpoint(text, &url(endpoint)),
        EndpointRefKind::Local
        | EndpointRefKind::User
        | EndpointRefKind::Outside
        | EndpointRefKind::Unspecified => Ok(None),
    }
}

/// A user's kubeconfig may point anywhere, so it is updated only if it points to the previous endpoint.
pub fn rewrite_user(text: &str, endpoint: &HostPort, from: Option<&HostPort>) -> Option<String> {
    let server = split_url(&current_server(text).ok()?)?;
    match from.is_some_and(|from| *from == server) {
        true => with_endpoint(text, &url(endpoint)).ok().flatten(),
        false => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::kubeconfig_for;

    #[test]
    fn only_kubeconfigs_that_follow_the_endpoint_are_updated() {
        let location = |host: &str| (host.to_owned(), 6443);
        let lb = location("lb");
        let own = location("10.0.0.1");
        let first = "https://10.0.0.1:6443";
        let old = "https://old:6443";
        for (name, server, own, moves) in [
            ("admin.conf", old, Some(&own), true),
            ("admin.conf", first, Some(&own), true),
            ("super-admin.conf", first, Some(&own), true),
            ("kubelet.conf", first, Some(&own), false),
            ("kubelet.conf", "https://127.0.0.1:6443", Some(&own), false),
            ("kubelet.conf", first, None, true),
            ("kubelet.conf", old, Some(&own), true),
            ("controller-manager.conf", first, Some(&own), false),
            ("scheduler.conf", old, Some(&own), true),
            ("bootstrap-kubelet.conf", old, None, true),
            ("admin.conf", "https://lb:6443", None, false),
        ] {
            let text = kubeconfig_for(server);
            let changed = rewrite_kubeadm(name, &text, &lb, own).unwrap();
            let expected = moves.then(|| kubeconfig_for("https://lb:6443"));
            assert_eq!(changed, expected, "{name} {server}");
        }
        assert!(rewrite_kubeadm("admin.conf", "users: []", &lb, None).is_err());
    }

    #[test]
    fn a_control_planes_kubelet_moves_between_its_api_server_and_the_proxy() {
        let proxy = ("127.0.0.1".to_owned(), 6444);
        let lb = ("lb".to_owned(), 6443);
        let own = ("10.0.0.1".to_owned(), 6443);
        let at = |server| kubeconfig_for(&url(server));
        for (name, from, endpoint, to) in [
            ("kubelet.conf", &own, &proxy, Some(&proxy)),
            ("kubelet.conf", &proxy, &proxy, None),
            ("kubelet.conf", &proxy, &lb, Some(&own)),
            ("admin.conf", &proxy, &lb, Some(&lb)),
            ("scheduler.conf", &own, &proxy, None),
        ] {
            let changed = rewrite_kubeadm(name, &at(from), endpoint, Some(&own)).unwrap();
            assert_eq!(changed, to.map(at), "{name} {from:?} {endpoint:?}");
        }
    }

    #[test]
    fn a_user_kubeconfig_is_updated_only_if_it_uses_the_old_endpoint() {
        let location = |host: &str| (host.to_owned(), 6443);
        let lb = location("lb");
        let old = location("old");
        let moved = Some(kubeconfig_for("https://lb:6443"));
        assert_eq!(
            rewrite_user(&kubeconfig_for("https://old:6443"), &lb, Some(&old)),
            moved
        );
        for (text, from) in [
            (kubeconfig_for("https://old:6443"), None),
            (kubeconfig_for("https://older:6443"), Some(&old)),
            (kubeconfig_for("https://old:443"), Some(&old)),
            ("nonsense".to_owned(), Some(&old)),
        ] {
            assert_eq!(rewrite_user(&text, &lb, from), None, "{text}");
        }
    }
}
