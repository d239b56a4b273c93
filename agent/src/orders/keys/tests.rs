use super::*;
use crate::host::key_pair::Pair;
use crate::host::{bundle, files};
use crate::kubeadm::kubelet::{CURRENT, SERVING, install_client_pair};
use crate::kubeadm::trust;
use crate::kubernetes::kubeconfig::Kubeconfig;
use crate::orders::certificates;
use crate::orders::testing::{
    context_at, context_on, kubeconfig_with, material_of, store_pair, write_at,
};
use crate::paths::Paths;
use crate::state::next_keys::NextKeys;
use crate::testing::fixtures::DAY;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_pki::{Ca, Leaf, Usage, pair_matches, signed_by};
use quorate_proto::repair::{KUBELET_CAS, KUBELET_CERTIFICATE};
use quorate_proto::v1::{KeyStage, NodeConfig};
use std::sync::Arc;
use std::time::SystemTime;

const MANIFEST: &str = "- --cluster-signing-cert-file=/etc/kubernetes/pki/ca.crt\n";

fn ca(name: &str) -> Ca {
    Ca::create(name, 900 * DAY, SystemTime::now()).unwrap()
}

fn leaf() -> Leaf {
    Leaf::new("someone", Usage::Client, DAY)
}

/// A node with the files that depend on the Kubernetes CA.
fn node(paths: &Paths, ca: &Ca) {
    let pair = ca.issue(&leaf(), SystemTime::now()).unwrap();
    let certificate = pair.issued.cert_pem.as_str();
    let key = pair.key_pem.as_str();
    store_pair(paths, "ca", ca.cert_pem(), ca.key_pem());
    store_pair(paths, "apiserver", certificate, key);
    install_client_pair(paths, certificate, key).unwrap();
    write_at(
        paths,
        &format!("/var/lib/kubelet/pki/{SERVING}"),
        certificate,
    );
    let text = kubeconfig_with(ca, &pair);
    for name in ["admin.conf", "kubelet.conf"] {
        write_at(paths, &format!("/etc/kubernetes/{name}"), &text);
    }
}

pub fn every_stage_is_safe_to_repeat() {
    let old = ca("kubernetes");
    let new = ca("kubernetes (new)");
    let trust = (KeyStage::Trust, vec![&old, &new]);
    let completed = vec![
        trust.clone(),
        (KeyStage::Sign, vec![&new, &old]),
        (KeyStage::Retire, vec![&new]),
    ];
    for stages in [completed, vec![trust, (KeyStage::Undo, vec![&old])]] {
        let roots = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [server, worker] = [0, 1].map(|it| Paths::under(roots[it].path()));
        node(&server, &old);
        node(&worker, &old);
        for (stage, cas) in stages {
            let trusted = String::from_iter(cas.iter().map(|it| it.cert_pem()));
            for _ in 0..2 {
                take_server_to(&server, stage, &new, cas[0], &trusted);
                take_worker_to(&worker, cas[0], &trusted);
            }
            let has_serving = worker.kubelet("pki").join(SERVING).exists();
            assert_eq!(has_serving, cas[0].cert_pem() == old.cert_pem());
        }
    }
}

fn take_server_to(paths: &Paths, stage: KeyStage, new: &Ca, signer: &Ca, trusted: &str) {
    let pki = Pki {
        folder: paths.pki(),
        distro: Distro::Kubeadm,
    };
    let files = [("ca.crt", new.cert_pem()), ("ca.key", new.key_pem())]
        .map(|(name, text)| (name.to_owned(), text.to_owned()));
    let next = NextKeys {
        id: "id".into(),
        files: files.into(),
    };
    let order = RotateKeys {
        keys: vec![ClusterKey::KubernetesCa.into()],
        ..RotateKeys::default()
    };
    let key = KeyFiles::of(&order).unwrap()[0];
    servers::advance(&context_at(paths), &pki, key, &next, stage, &mut |_| Ok(())).unwrap();

    let (cas, ca_key) = Pair::new(paths.pki(), "ca").read().unwrap();
    assert!(cas == trusted && pair_matches(&cas, &ca_key), "{stage:?}");
    let (certificate, key) = Pair::new(paths.pki(), "apiserver").read().unwrap();
    let admin = Kubeconfig::read(&paths.kubernetes("admin.conf")).unwrap();
    assert_eq!(admin.ca_pem, trusted);
    for (certificate, key) in [(certificate, key), (admin.certificate_pem, admin.key_pem)] {
        assert!(
            pair_matches(&certificate, &key) && signed_by(&certificate, signer.cert_pem()).unwrap()
        );
    }
    let manifest = trust::with_signer(paths, MANIFEST).unwrap();
    let signs_with = paths.at(manifest.trim().split_once('=').unwrap().1);
    assert_eq!(bundle::read(&signs_with).unwrap(), [signer.cert_pem()]);
}

fn take_worker_to(paths: &Paths, signer: &Ca, trusted: &str) {
    let mut context = context_on(paths, NodeConfig::default());
    let ca_file = paths.pki().join("ca.crt");
    let joined = || ca_file.metadata().unwrap().modified().unwrap();
    let before = joined();
    let request = certificates::kubelet::request(&context, true).unwrap();
    let signed = signer.sign_request(&request.result.csr_pem, &leaf(), SystemTime::now());
    let signed = signed.unwrap().cert_pem;
    let material = material_of(&[(KUBELET_CERTIFICATE, &signed), (KUBELET_CAS, trusted)]);
    context.material = Some(Arc::new(material));
    kubelet::replace_files(&context).unwrap();

    let read = |file: PathBuf| files::read_text(&file).unwrap();
    assert_eq!((&*read(ca_file.clone()), joined()), (trusted, before));
    assert!(read(paths.kubernetes("kubelet.conf")).contains(&STANDARD.encode(trusted)));
    let client = read(paths.kubelet("pki").join(CURRENT));
    assert!(pair_matches(&client, &client) && signed_by(&client, signer.cert_pem()).unwrap());
}
