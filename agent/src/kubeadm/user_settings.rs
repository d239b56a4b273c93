//! Reads the settings in the user's kubeadm documents that affect installing and checking a node.

use super::layout::ETCD_DATA;
use quorate_proto::v1::{ClusterConfig, Code, Problem};
use serde_json::Value;

/// kubeadm's own default.
pub const DEFAULT_SERVICE_SUBNET: &str = "10.96.0.0/12";

/// kubeadm's default `imageRepository`.
pub const DEFAULT_REPOSITORY: &str = "registry.k8s.io";

#[derive(Debug, Default)]
pub struct Documents(Vec<Value>);

impl Documents {
    pub fn of(cluster: &ClusterConfig) -> Result<Self, Problem> {
        let mut documents = Vec::new();
        for text in &cluster.kubeadm_documents {
            let parsed: Vec<Value> = quorate_proto::yaml::from_multiple(text).map_err(|error| {
                Problem::new(
                    Code::KubeadmDocuments,
                    format!(
                        "cannot parse a kubeadm document: {}",
                        crate::yaml::yaml_error(&error)
                    ),
                )
                .at("cluster file, kubernetes.configFiles")
                .next("correct the document, then apply the cluster file again")
            })?;
            documents.extend(parsed);
        }
        Ok(Documents(documents))
    }

    /// Whether the kubelet is configured to start on a machine with swap.
    pub fn allow_swap(&self) -> bool {
        self.field("KubeletConfiguration", &["failSwapOn"]) == Some(&Value::Bool(false))
    }

    /// Whether the kubelet is configured to start on a machine with cgroup v1.
    pub fn allow_cgroup_v1(&self) -> bool {
        self.field("KubeletConfiguration", &["failCgroupV1"]) == Some(&Value::Bool(false))
    }

    /// Whether the API server makes the registry decide who may use each image.
    pub fn always_pull(&self) -> bool {
        const FLAG: &str = "enable-admission-plugins";
        let enables = |value: &Value| {
            value
                .as_str()
                .is_some_and(|plugins| plugins.contains("AlwaysPullImages"))
        };
        // The arguments are a map up to v1beta3.
        self.0
            .iter()
            .map(|document| &document["apiServer"]["extraArgs"])
            .any(|arguments| {
                let mut list = arguments.as_array().into_iter().flatten();
                enables(&arguments[FLAG])
                    || list.any(|argument| argument["name"] == FLAG && enables(&argument["value"]))
            })
    }

    pub fn etcd_data(&self) -> &str {
        self.field("ClusterConfiguration", &["etcd", "local", "dataDir"])
            .and_then(Value::as_str)
            .filter(|folder| !folder.is_empty())
            .unwrap_or(ETCD_DATA)
    }

    pub fn image_repository(&self) -> &str {
        self.field("ClusterConfiguration", &["imageRepository"])
            .and_then(Value::as_str)
            .filter(|repository| !repository.is_empty())
            .unwrap_or(DEFAULT_REPOSITORY)
    }

    /// Whether kubeadm's add-on `dns` or `proxy` is turned off.
    pub fn disables(&self, addon: &str) -> bool {
        self.field("ClusterConfiguration", &[addon, "disabled"]) == Some(&Value::Bool(true))
    }

    /// The last document of a kind that has the field wins, as when they are merged.
    pub fn field(&self, kind: &str, path: &[&str]) -> Option<&Value> {
        self.0
            .iter()
            .filter(|document| document.get("kind").and_then(Value::as_str) == Some(kind))
            .filter_map(|document| {
                path.iter()
                    .try_fold(document, |value, name| value.get(name))
            })
            .next_back()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_all(texts: &[&str]) -> Result<Documents, Problem> {
        let cluster = ClusterConfig {
            kubeadm_documents: texts.iter().map(|text| (*text).to_owned()).collect(),
            ..ClusterConfig::default()
        };
        Documents::of(&cluster)
    }

    fn documents(texts: &[&str]) -> Documents {
        parse_all(texts).expect("documents parse")
    }

    #[test]
    fn always_pull_images_is_found_in_both_forms_of_arguments() {
        for (arguments, expected) in [
            (
                "[{name: enable-admission-plugins, value: 'A,AlwaysPullImages'}]",
                true,
            ),
            ("{enable-admission-plugins: AlwaysPullImages}", true),
            ("{disable-admission-plugins: AlwaysPullImages}", false),
        ] {
            let document =
                quorate_proto::yaml::from_str(&format!("apiServer: {{extraArgs: {arguments}}}"));
            assert_eq!(Documents(vec![document.unwrap()]).always_pull(), expected);
        }
    }

    #[test]
    fn swap_is_allowed_only_if_fail_swap_on_is_false() {
        let table = [
            ("", false),
            ("kind: KubeletConfiguration\nfailSwapOn: false\n", true),
            ("kind: KubeletConfiguration\nfailSwapOn: true\n", false),
            ("kind: KubeletConfiguration\nfailSwapOn: \"false\"\n", false),
            ("kind: ClusterConfiguration\nfailSwapOn: false\n", false),
            (
                "kind: InitConfiguration\n---\nkind: KubeletConfiguration\nfailSwapOn: false\n",
                true,
            ),
        ];
        for (text, allowed) in table {
            assert_eq!(documents(&[text]).allow_swap(), allowed, "{text:?}");
        }
    }

    #[test]
    fn the_last_document_of_a_kind_wins() {
        let first = "kind: ClusterConfiguration\netcd: {local: {dataDir: /one}}\n";
        let second = "kind: ClusterConfiguration\netcd: {local: {dataDir: /two}}\n";
        let silent = "kind: ClusterConfiguration\nclusterName: x\n";
        assert_eq!(documents(&[]).etcd_data(), "/var/lib/etcd");
        assert_eq!(documents(&[first, second, silent]).etcd_data(), "/two");
        let empty = "kind: ClusterConfiguration\netcd: {local: {dataDir: ''}}\n";
        assert_eq!(documents(&[first, empty]).etcd_data(), "/var/lib/etcd");
    }

    #[test]
    fn a_broken_document_is_a_problem() {
        let problem = parse_all(&["kind: ["]).expect_err("broken");
        assert_eq!(problem.code, "kubeadm-documents");
    }
}
