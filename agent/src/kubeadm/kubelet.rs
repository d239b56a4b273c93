//! Configures the kubelet and starts it with its final files.
//!
//! kubeadm starts the kubelet with a certificate embedded in kubelet.conf, later moves it to a file that the kubelet can rotate, and
//! restarts it. Writing that file before the first start saves the restart.

use super::command::phase;
use super::config::Config;
use super::layout::{KUBECONFIGS, SUPER_ADMIN};
use super::trust;
use crate::context::Context;
use crate::host::{bundle, files, key_pair, service};
use crate::kubernetes::kubeconfig::{Kubeconfig, with_pair_file, with_server};
use crate::paths::{KUBELET, Paths};
use quorate_proto::kubeadm::LOCAL_PROXY;
use quorate_proto::v1::Problem;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::Duration;

pub const UNIT: &str = "kubelet.service";
/// The symlink to the kubelet's client certificate and key, in its `pki` directory.
pub const CURRENT: &str = "kubelet-client-current.pem";
/// The symlink to the serving certificate and key that the kubelet has requested from the cluster.
pub const SERVING: &str = "kubelet-server-current.pem";
/// The files that the kubelet needs to start. The same directory also holds pod volumes.
const REQUIRED_FILES: [&str; 3] = ["config.yaml", "kubeadm-flags.env", "pki"];
/// The kubelet's retry backoff doubles from 0.8 s to 30 s. After 5 s, the next retry takes longer than a restart.
const RESTART_AFTER: Duration = Duration::from_secs(5);

/// Writes the kubeconfigs of a control plane. Valid existing files are kept, as kubeadm keeps them.
pub async fn write_kubeconfigs(
    context: &Context,
    config: &Config,
    first: bool,
) -> Result<(), Problem> {
    let paths = &context.paths;
    for name in KUBECONFIGS.iter().chain([&SUPER_ADMIN]) {
        let file = paths.kubernetes(name);
        if file.exists() && Kubeconfig::read(&file).is_err() {
            files::remove(&file)?;
        }
    }
    phase(context, &["kubeconfig", "all"], &config.for_init()).await?;
    if context.cluster()?.node_local {
        // kubeadm points a control plane's kubelet to its own API server.
        let (file, (host, port)) = (paths.kubernetes("kubelet.conf"), LOCAL_PROXY);
        let text = zeroize::Zeroizing::new(files::read_text(&file)?);
        let text = zeroize::Zeroizing::new(with_server(&text, &format!("https://{host}:{port}")));
        files::write_atomic(&file, text.as_bytes(), 0o600)?;
    }
    if !first {
        // `kubeadm join` does not create super-admin.conf.
        files::remove(&paths.kubernetes(SUPER_ADMIN))?;
    }
    let written = KUBECONFIGS
        .iter()
        .chain([&SUPER_ADMIN])
        .map(|it| paths.kubernetes(it));
    for file in written.filter(|it| it.exists()) {
        // kubeadm embeds only the first CA of a bundle.
        if bundle::read(&paths.pki().join("ca.crt")).is_ok_and(|it| it.len() > 1) {
            trust::embed(paths, &file)?;
        }
        files::flush(&file)?;
    }
    extract_client_pair(paths)
}

/// Moves the certificate and key embedded in kubelet.conf to the file that the kubelet rotates. Idempotent.
fn extract_client_pair(paths: &Paths) -> Result<(), Problem> {
    let file = paths.kubernetes("kubelet.conf");
    if !embeds_pair(&file) {
        return Ok(());
    }
    let pair = Kubeconfig::read(&file)?;
    install_client_pair(paths, &pair.certificate_pem, &pair.key_pem)?;
    use_rotated_pair(paths)
}

pub fn embeds_pair(kubeconfig: &Path) -> bool {
    files::read_text(kubeconfig)
        .is_ok_and(|text| zeroize::Zeroizing::new(text).contains("client-key-data:"))
}

/// Makes this pair the kubelet's current one, as the kubelet does when it rotates.
pub fn install_client_pair(paths: &Paths, certificate: &str, key: &str) -> Result<(), Problem> {
    let folder = paths.kubelet("pki");
    files::make_folder(&folder, 0o755)?;
    let stamp = jiff::ZonedDateTime::now().strftime("%Y-%m-%d-%H-%M-%S");
    let pem = folder.join(format!("kubelet-client-{stamp}.pem"));
    let both = zeroize::Zeroizing::new(format!("{certificate}{key}"));
    files::write_atomic(&pem, both.as_bytes(), 0o600)?;
    replace_symlink(&folder.join(CURRENT), &pem)
}

/// Points a kubelet.conf that embeds its certificate to the file that the kubelet rotates.
pub fn use_rotated_pair(paths: &Paths) -> Result<(), Problem> {
    let file = paths.kubernetes("kubelet.conf");
    let text = zeroize::Zeroizing::new(files::read_text(&file)?);
    let text = with_pair_file(&text, &format!("{KUBELET}/pki/{CURRENT}"));
    files::write_if_changed(&file, text.as_bytes(), 0o600).map(drop)
}

/// Creates or replaces a symlink atomically.
fn replace_symlink(link: &Path, target: &Path) -> Result<(), Problem> {
    let fresh = link.with_extension("new");
    files::remove(&fresh)?;
    symlink(target, &fresh)
        .and_then(|()| fs::rename(&fresh, link))
        .map_err(files::cannot("create a symlink", link))
}

/// Writes the kubelet's configuration, then starts and enables its unit.
pub async fn start(context: &Context, config: &Config) -> Result<(), Problem> {
    let paths = &context.paths;
    // If the directory is missing, the kubelet checks for it again only every 20 s.
    files::make_folder(&paths.manifests(), 0o700)?;
    phase(context, &["kubelet-start"], &config.for_init()).await?;
    flush(paths)?;
    service::enable(UNIT).await
}

/// Syncs the kubelet's configuration and certificates to disk.
pub fn flush(paths: &Paths) -> Result<(), Problem> {
    for file in REQUIRED_FILES {
        files::flush(&paths.kubelet(file))?;
    }
    Ok(())
}

/// Restarts a kubelet that has backed off because it had no API server. It would otherwise see its pods only half a minute after the
/// API server returns. Running pods are not affected.
pub async fn restart_if_backed_off(context: &Context) -> Result<(), Problem> {
    if service::uptime(UNIT)
        .await?
        .is_some_and(|age| age < RESTART_AFTER)
    {
        return Ok(());
    }
    context.say("restarting the kubelet to reset its backoff for kube-apiserver");
    service::restart(UNIT).await
}

pub async fn stop() -> Result<(), Problem> {
    service::stop(UNIT).await
}

/// The node's name, according to the kubelet's client certificate.
pub fn node_name(paths: &Paths) -> Option<String> {
    let kubelet = Kubeconfig::read(&paths.kubernetes("kubelet.conf")).ok()?;
    let certificate = key_pair::first_certificate(&kubelet.certificate_pem)?;
    Some(
        certificate
            .common_name
            .strip_prefix("system:node:")?
            .to_owned(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::kubeconfig::with_pair;
    use crate::kubernetes::testing::KUBECONFIG;
    use crate::testing::temp_root::{mode, temp_paths, write_private};

    #[test]
    fn moves_the_pair_out_of_the_file_once() {
        let (_root, paths) = temp_paths();
        let conf = with_pair(KUBECONFIG, "crt\n", "key\n").unwrap();
        write_private(&paths, "/etc/kubernetes/kubelet.conf", &conf);

        extract_client_pair(&paths).unwrap();
        let link = paths.kubelet("pki").join(CURRENT);
        assert_eq!(fs::read_to_string(&link).unwrap(), "crt\nkey\n");
        assert_eq!(mode(&link), 0o600);
        let conf = fs::read_to_string(paths.kubernetes("kubelet.conf")).unwrap();
        assert!(conf.contains("client-key: /var/lib/kubelet/pki/kubelet-client-current.pem"));
        assert!(!conf.contains("a2V5"));

        extract_client_pair(&paths).unwrap();
        assert_eq!(fs::read_dir(paths.kubelet("pki")).unwrap().count(), 2);
    }
}
