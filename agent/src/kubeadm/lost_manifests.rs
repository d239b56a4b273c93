//! Remembers the manifests of the API server and the controllers, so that a deleted one returns with its edits. etcd's is left out,
//! because an outdated one could start a member that has been removed.

use super::baseline;
use super::layout::STATIC_PODS;
use crate::host::files;
use crate::kubernetes::inventory::copies::Copies;
use crate::paths::Paths;
use crate::state::markers;
use quorate_proto::v1::Problem;

fn names() -> impl Iterator<Item = &'static str> {
    STATIC_PODS
        .into_iter()
        .filter(|name| name.starts_with("kube-"))
}

pub fn remember(paths: &Paths, copies: &mut Copies) {
    for name in names() {
        if let Ok(text) = files::read_text(&paths.manifests().join(name)) {
            copies.keep(name.to_owned(), text.into());
        }
    }
}

/// The name and the last text of each manifest that is gone, unless quorate has set it aside.
pub fn find(
    paths: &Paths,
    is_parked: impl Fn(&str) -> bool,
) -> Result<Vec<(&'static str, String)>, Problem> {
    let copies = Copies::load(paths, &markers::load(paths)?.cluster_id);
    let generated = baseline::load(paths)?;
    let text = |name: &str| {
        copies
            .get(name)
            .and_then(|copy| copy.as_str())
            .map(str::to_owned)
            .or(generated.get(name).cloned())
    };
    let lost = names().filter(|name| !paths.manifests().join(name).exists() && !is_parked(name));
    Ok(lost.filter_map(|name| Some((name, text(name)?))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deleted_manifest_is_found_with_its_edits() {
        let (_root, paths) = crate::testing::temp_root::temp_paths();
        let file = paths.manifest("kube-scheduler.yaml");
        let mut copies = Copies::default();
        files::write_atomic(&file, b"edited", 0o600).unwrap();
        remember(&paths, &mut copies);
        copies.store(&paths).unwrap();
        files::remove(&file).unwrap();
        assert_eq!(
            find(&paths, |_| false).unwrap(),
            [("kube-scheduler.yaml", "edited".to_owned())]
        );
        assert!(find(&paths, |_| true).unwrap().is_empty());
    }
}
