//! A control plane whose etcd member is rebuilt joins again with the manifests that it had, so that their edits stay.

use super::stop;
use crate::etcd::DISCARDED_DATA;
use crate::host::{files, service};
use crate::kube::endpoint::{is_local_proxy, kind};
use crate::kube::kubeconfig::{current_server, split_url, with_endpoint};
use crate::kube::local_api_server::{KEPT_MANIFEST, intended_api_server, is_rejoining};
use crate::kubeadm::layout::KUBELET_CONF;
use crate::kubeadm::{etcd_manifest, kubelet};
use crate::paths::Paths;
use crate::state::markers;
use quorate_proto::v1::{Code, EndpointRefKind, MemberAddress, Problem};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// Next to the manifests that are set aside: the kubelet's own server, while it uses the endpoint.
pub const KUBELET_SERVER: &str = "rejoining-kubelet-server";

/// Keeps the manifest that [`stop::all`] has set aside, and returns it.
pub fn keep_etcd_manifest(paths: &Paths) -> Result<String, Problem> {
    let parked = stop::parked_path(paths, etcd_manifest::MANIFEST);
    if parked.exists() {
        files::rename(&parked, &kept(paths))?;
    }
    files::read_text(&kept(paths))
}

pub fn start_etcd(paths: &Paths, members: &[MemberAddress]) -> Result<(), Problem> {
    let text = etcd_manifest::with_members(&files::read_text(&kept(paths))?, members)?;
    // The data guard mounts this directory.
    files::make_folder(
        &paths.at(&etcd_manifest::data_dir(&text)?).join("member"),
        0o700,
    )?;
    files::write_if_changed(&paths.etcd_manifest(), text.as_bytes(), 0o600).map(drop)
}

/// For a recovery from a node whose new member has no data yet. Returns whether the discarded data is back in place.
pub fn take_back_data(paths: &Paths, data: &Path) -> Result<bool, Problem> {
    let (member, discarded) = (data.join("member"), data.join(DISCARDED_DATA));
    if !is_rejoining(paths)
        || !markers::load(paths)?.finished.is_empty()
        || member.join("snap/db").exists()
    {
        return Ok(false);
    }
    if !discarded.exists() {
        files::remove_if_empty(&member);
        return Ok(false);
    }
    files::remove_tree(&member)?;
    files::rename(&discarded, &member)?;
    Ok(true)
}

/// A kubelet that knows only its own, stopped API server would lose its Lease, and then its pods.
pub async fn divert_kubelet(paths: &Paths) -> Result<(), Problem> {
    if point_to_endpoint(paths)? {
        service::restart(kubelet::UNIT).await?;
    }
    Ok(())
}

pub async fn return_kubelet(paths: &Paths) -> Result<(), Problem> {
    if point_back(paths)? {
        service::restart(kubelet::UNIT).await?;
        files::remove(&stop::parked_path(paths, KUBELET_SERVER))?;
    }
    Ok(())
}

/// Like [`point_back`], returns whether the kubelet must restart.
fn point_to_endpoint(paths: &Paths) -> Result<bool, Problem> {
    let record = stop::parked_path(paths, KUBELET_SERVER);
    let server = server_in(paths, KUBELET_CONF)?;
    let own = intended_api_server(paths);
    if split_url(&server).is_some_and(|at| {
        kind(KUBELET_CONF, &at, own.as_ref()) == EndpointRefKind::Local && !is_local_proxy(&at)
    }) {
        files::write_atomic(&record, server.as_bytes(), 0o600)?;
        set_kubelet_server(paths, &server_in(paths, "admin.conf")?)?;
    }
    Ok(record.exists())
}

fn point_back(paths: &Paths) -> Result<bool, Problem> {
    let record = stop::parked_path(paths, KUBELET_SERVER);
    // The node may have got a proxy meanwhile.
    if record.exists()
        && !split_url(&server_in(paths, KUBELET_CONF)?).is_some_and(|at| is_local_proxy(&at))
    {
        set_kubelet_server(paths, &files::read_text(&record)?)?;
    }
    Ok(record.exists())
}

fn server_in(paths: &Paths, kubeconfig: &str) -> Result<String, Problem> {
    let text = Zeroizing::new(files::read_text(&paths.kubernetes(kubeconfig))?);
    current_server(&text).map_err(|reason| Problem::new(Code::Kubeconfig, reason).at(kubeconfig))
}

fn set_kubelet_server(paths: &Paths, server: &str) -> Result<(), Problem> {
    let file = paths.kubernetes(KUBELET_CONF);
    let text = Zeroizing::new(files::read_text(&file)?);
    match with_endpoint(&text, server) {
        Ok(Some(text)) => files::write_atomic(&file, Zeroizing::new(text).as_bytes(), 0o600),
        Ok(None) => Ok(()),
        Err(reason) => Err(Problem::new(Code::Kubeconfig, reason).at(KUBELET_CONF)),
    }
}

pub fn kept(paths: &Paths) -> PathBuf {
    stop::parked_path(paths, KEPT_MANIFEST)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kube::testing::{FakeApi, kubeconfig_for};
    use crate::orders::testing::write_file;

    #[tokio::test]
    async fn only_a_kubelet_that_uses_its_own_api_server_is_diverted() {
        let fake = FakeApi::start().await;
        let (paths, endpoint) = (&fake.paths, "https://api.example:8443");
        let own = server_in(paths, "controller-manager.conf").unwrap();
        let write = |name: &str, server: &str| {
            write_file(&paths.kubernetes(name), &kubeconfig_for(server), 0o600)
        };
        write("admin.conf", endpoint);
        for (before, is_diverted) in [(endpoint, false), (own.as_str(), true)] {
            write(KUBELET_CONF, before);
            for _ in 0..2 {
                assert_eq!(point_to_endpoint(paths), Ok(is_diverted));
                assert_eq!(server_in(paths, KUBELET_CONF).unwrap(), endpoint);
            }
            assert_eq!(point_back(paths), Ok(is_diverted));
            assert_eq!(server_in(paths, KUBELET_CONF).unwrap(), before);
        }
    }
}
