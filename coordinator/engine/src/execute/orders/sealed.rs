//! The secrets of an order, which are sent beside it and never stored with it.

use prost::Message;
use quorate_proto::entrances::{CHAIN_FILE, KEY_FILE};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{JoinMaterial, Order, Withheld};
use quorate_proto::withheld::split_login;
use quorate_spec::access;
use quorate_state::{ClusterRecord, desired, updates};

/// Takes the add-ons, containerd's drop-ins and the apt source's login out of an order. [`of`] supplies them at each delivery.
pub fn withhold(record: &ClusterRecord, order: &mut Order) {
    if let Some((digest, _)) = withheld(record, order)
        && let Some(action) = &mut order.action
    {
        action.withhold(digest);
    }
}

/// The parts of the cluster file that the order must not be stored with, and their digest.
fn withheld(record: &ClusterRecord, order: &Order) -> Option<(String, Withheld)> {
    let spec = &record.spec;
    let action = order.action.as_ref()?;
    let mut parts = Withheld::default();
    if let Action::ApplyManifests(_) = action {
        parts.manifests = spec.manifests_to_apply(record.pod_network_sources.as_ref());
    }
    if let Some(install) = action.install() {
        let apt = install.apt.as_ref().and(spec.apt.as_ref());
        let login = apt.and_then(|it| split_login(&it.line));
        parts.apt_login = login.map(|it| it.0.to_owned()).unwrap_or_default();
        let containerd = install.containerd.as_ref().and(spec.containerd.as_ref());
        parts.drop_ins = containerd.map(|it| it.drop_ins.clone()).unwrap_or_default();
    }
    (parts != Withheld::default()).then(|| (desired::digest(&(&order.id, &parts)).0, parts))
}

/// The content of the order's files or certificate, its withheld parts, and the proxy and the registries. Files and parts that have changed since the order
/// was made are not sent, so it fails unless it has started already.
pub fn of(record: &ClusterRecord, order: &Order) -> Vec<u8> {
    let Some(action) = &order.action else {
        return Vec::new();
    };
    #[expect(clippy::wildcard_enum_match_arm, reason = "few orders have files")]
    let listed = match action {
        Action::WriteFiles(it) => Some(it),
        Action::UpdateControlPlane(it) => it.files.as_ref(),
        Action::UpdateNode(it) => it.files.as_ref(),
        _ => None,
    };
    let is_current =
        |node: &&_| listed.is_none_or(|it| it.digest == updates::files_digest(record, node));
    let Some(node) = order.node.as_ref().filter(is_current) else {
        return Vec::new();
    };
    let files = updates::files(&record.spec, node).filter(|_| listed.is_some());
    let parts = action
        .withheld()
        .and_then(|digest| withheld(record, order).filter(|it| it.0 == digest));
    let needs_access = action.install().is_some_and(|it| it.sealed_access)
        || matches!(action, Action::PatchNode(_));
    let access = needs_access.then(|| access::for_node(&record.spec, node));
    let writes_certificate = matches!(action, Action::WriteCertificate(_));
    let certificate = record.https_certificate().filter(|_| writes_certificate);
    let certificate = (certificate.into_iter())
        .flat_map(|it| [(CHAIN_FILE, &it.chain_pem), (KEY_FILE, &it.key_pem)]);
    let material = JoinMaterial {
        files: files
            .map(|it| (it.path.as_str(), &it.content.0))
            .chain(certificate)
            .map(|(name, content)| (name.to_owned(), content.clone().into_bytes()))
            .collect(),
        access: access.map(Option::unwrap_or_default),
        withheld: parts.map(|it| it.1),
        ..JoinMaterial::default()
    };
    material.encode_to_vec()
}
