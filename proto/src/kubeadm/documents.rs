//! Parses the user's kubeadm documents into JSON values.

use crate::v1::{Code, Problem};
use serde_json::Value;

pub const KUBEADM: &str = "kubeadm.k8s.io/v1beta4";
pub const KUBELET: &str = "kubelet.config.k8s.io/v1beta1";
pub const KUBE_PROXY: &str = "kubeproxy.config.k8s.io/v1alpha1";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Init,
    Cluster,
    Join,
    Kubelet,
    KubeProxy,
}

impl Kind {
    pub const ALL: [Kind; 5] = [
        Kind::Init,
        Kind::Cluster,
        Kind::Join,
        Kind::Kubelet,
        Kind::KubeProxy,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Kind::Init => "InitConfiguration",
            Kind::Cluster => "ClusterConfiguration",
            Kind::Join => "JoinConfiguration",
            Kind::Kubelet => "KubeletConfiguration",
            Kind::KubeProxy => "KubeProxyConfiguration",
        }
    }

    pub fn api_version(self) -> &'static str {
        match self {
            Kind::Init | Kind::Cluster | Kind::Join => KUBEADM,
            Kind::Kubelet => KUBELET,
            Kind::KubeProxy => KUBE_PROXY,
        }
    }

    /// An empty document of this kind.
    pub fn document(self) -> Value {
        serde_json::json!({"apiVersion": self.api_version(), "kind": self.name()})
    }
}

/// Returns every document in the texts with its kind, in order.
pub fn parse(texts: &[String]) -> Result<Vec<(Kind, Value)>, Problem> {
    let mut found = Vec::new();
    for text in texts {
        for document in read(text)? {
            found.push((kind_of(&document)?, document));
        }
    }
    Ok(found)
}

/// Returns the documents in one text without checking their kinds.
pub fn read(text: &str) -> Result<Vec<Value>, Problem> {
    let mut documents: Vec<Value> =
        crate::yaml::from_multiple(text).map_err(|error| refused(format!("not YAML: {error}")))?;
    documents.retain(|document| !document.is_null());
    Ok(documents)
}

pub fn kind_of(document: &Value) -> Result<Kind, Problem> {
    let name = document["kind"].as_str().unwrap_or_default();
    let kind = Kind::ALL.into_iter().find(|kind| kind.name() == name);
    let kind = kind.ok_or_else(|| {
        let known = Kind::ALL.map(Kind::name).join(", ");
        refused(format!("kind {name:?} is not one of {known}"))
    })?;
    let version = document["apiVersion"].as_str().unwrap_or_default();
    if version != kind.api_version() {
        return Err(refused(format!(
            "{name} has apiVersion {version:?}, expected {}",
            kind.api_version()
        ))
        .next("convert it with `kubeadm config migrate`"));
    }
    Ok(kind)
}

pub fn refused(what: impl Into<String>) -> Problem {
    Problem::new(Code::KubeadmDocuments, what)
        .at("kubeadm documents of the cluster file")
        .next("correct the document and apply the cluster file again")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_several_documents_in_several_texts() {
        let texts = [
            "---\napiVersion: kubeproxy.config.k8s.io/v1alpha1\nkind: KubeProxyConfiguration\nmode: nftables\n---\n".to_owned(),
            "apiVersion: kubeadm.k8s.io/v1beta4\nkind: InitConfiguration\n---\napiVersion: kubeadm.k8s.io/v1beta4\nkind: JoinConfiguration\n".to_owned(),
        ];
        let found = parse(&texts).expect("all are known");
        let kinds: Vec<Kind> = found.into_iter().map(|(kind, _)| kind).collect();
        assert_eq!(kinds, [Kind::KubeProxy, Kind::Init, Kind::Join]);
    }

    #[test]
    fn rejects_unknown_kinds_and_versions_and_invalid_yaml() {
        for (text, reason) in [
            ("kind: Pod", "\"Pod\" is not one of"),
            ("just text", "\"\" is not one of"),
            (
                "kind: InitConfiguration\napiVersion: kubeadm.k8s.io/v1beta3",
                "expected kubeadm.k8s.io/v1beta4",
            ),
            ("a: [", "not YAML"),
        ] {
            let problem = parse(&[text.to_owned()]).expect_err(text);
            assert!(problem.what.contains(reason), "{text}: {problem}");
        }
    }
}
