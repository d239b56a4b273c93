//! Finds copies of the control plane's manifests. The kubelet reads every file in the directory, whatever its suffix, and may run a copy
//! instead of the original.

use super::layout::STATIC_PODS;
use crate::containerd::CONTROL_PLANE;
use crate::host::files;
use crate::kubernetes::prelude::*;
use crate::paths::Paths;
use crate::yaml::parse_yaml;
use k8s_openapi::api::core::v1::Pod;
use quorate_proto::v1::{Code, Problem};
use std::path::PathBuf;

pub fn find(paths: &Paths) -> Vec<PathBuf> {
    let folder = paths.manifests();
    let mut names = files::entries(&folder).unwrap_or_default();
    names.retain(|it| !it.starts_with('.') && !STATIC_PODS.contains(&it.as_str()));
    let is_copy = |file: &PathBuf| {
        let text = files::read_text(file).unwrap_or_default();
        // The kubelet runs no file that does not parse.
        parse_yaml::<Slim<Pod>>(&text).is_ok_and(|pod| {
            pod.namespace_name() == "kube-system" && CONTROL_PLANE.contains(&pod.name())
        })
    };
    names
        .iter()
        .map(|it| folder.join(it))
        .filter(is_copy)
        .collect()
}

pub fn problem(paths: &Paths) -> Option<Problem> {
    let found = Vec::from_iter(find(paths).iter().map(|it| paths.on_host(it)));
    (!found.is_empty()).then(|| {
        let what = format!("a control plane pod is defined again in {}", found.join(", "));
        Problem::new(Code::Manifest, what)
            .because("the kubelet reads every file in that directory, and may run the copy instead of the original")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubeadm::etcd_manifest::SAMPLE;
    use crate::testing::temp_root::{temp_paths, write_private};

    #[test]
    fn only_files_that_the_kubelet_takes_for_the_same_pod_count() {
        let (_root, paths) = temp_paths();
        let write = |name: &str, text: &str| {
            write_private(&paths, &format!("/etc/kubernetes/manifests/{name}"), text)
        };
        write("etcd.yaml", SAMPLE);
        write(".etcd.yaml.swp", SAMPLE);
        write("old/etcd.yaml", SAMPLE);
        write("own.yaml", &SAMPLE.replace("kube-system", "default"));
        write("notes.txt", "a: [");
        assert_eq!(problem(&paths), None);
        write("etcd.yaml.bak", SAMPLE);
        assert_eq!(find(&paths), [paths.manifest("etcd.yaml.bak")]);
    }
}
