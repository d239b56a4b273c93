//! Gets the pinned containerd and runc, for a system whose own containerd is too old for the cluster's Kubernetes.

use super::cache::{Cache, failed};
use flate2::read::GzDecoder;
use quorate_artifacts::Platform;
use quorate_artifacts::runtime_packages::{CONTAINERD_PROGRAMS, Runtime};
use quorate_proto::releases::{self, CONTAINERD_2_ONLY, Minor, PINNED_REVISION};
use quorate_proto::v1::{ArtifactRef, ClusterConfig, Problem};
use quorate_system::files::problem;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

pub const PACKAGE: &str = "containerd";
pub const DOWNLOADS: &str = "https://github.com";
/// The branch 2.3 has long-term support.
const VERSION: &str = "2.3.4";
const RUNC_VERSION: &str = "1.4.3";

/// The SHA-256 checksums of the projects' files for an architecture.
struct Checksums<'a> {
    architecture: &'a str,
    containerd: &'a str,
    runc: &'a str,
}

const CHECKSUMS: [Checksums<'static>; 2] = [
    Checksums {
        architecture: "amd64",
        containerd: "9d68969855fbf676cdb8ed758e420fb048d61f984f61de3e53eddfebe484d168",
        runc: "f6ae8efc0fa40079e1475e97cbe9d1bd3f106a28d6af78a11d9f1bd565515e60",
    },
    Checksums {
        architecture: "arm64",
        containerd: "a985fbb7e18fc0362d31a055338f5d7b0e087a3e27f14c70d1c5965399a29f95",
        runc: "633301e2e32f8a5ad54031aab4901eb00308bec677dd15faa2751e8f9dab5ca4",
    },
];

/// How much a cluster depends on the pinned containerd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// Its Kubernetes still runs on the system's containerd.
    Recommended,
    Required,
}

pub fn need(cluster: &ClusterConfig, platform: &Platform) -> Option<Need> {
    if !cluster.containerd_version.is_empty() {
        return (cluster.containerd_version == VERSION).then_some(Need::Required);
    }
    let kubernetes = Minor::parse(&cluster.version)?;
    let need = match kubernetes < CONTAINERD_2_ONLY {
        true => Need::Recommended,
        false => Need::Required,
    };
    releases::lacks_containerd(&platform.release, kubernetes).then_some(need)
}

/// Whether the platform has this package, or one of containerd 2 that the user has chosen.
pub fn is_among<'a>(
    artifacts: impl IntoIterator<Item = &'a ArtifactRef>,
    platform: &Platform,
) -> bool {
    let is_chosen = |deb: &ArtifactRef| {
        let is_version_2 = releases::parse_version(&deb.version) >= Some((2, 0, 0));
        is_version_2 && !deb.version.ends_with(PINNED_REVISION)
    };
    let is_current = |deb: &ArtifactRef| deb.version.strip_suffix(PINNED_REVISION) == Some(VERSION);
    let mut all = artifacts.into_iter().filter(|deb| platform.supports(deb));
    all.any(|deb| deb.package.starts_with(PACKAGE) && (is_current(deb) || is_chosen(deb)))
}

/// Returns the packages of containerd and runc.
pub async fn packages(
    cache: &Cache<'_>,
    downloads: &str,
    architecture: &str,
) -> Result<[PathBuf; 2], Problem> {
    let mut all = CHECKSUMS.iter();
    let checksums = all.find(|known| known.architecture == architecture);
    let unknown = || failed(PACKAGE, format!("none is pinned for {architecture}"));
    download_and_pack(cache, downloads, checksums.ok_or_else(unknown)?).await
}

async fn download_and_pack(
    cache: &Cache<'_>,
    downloads: &str,
    checksums: &Checksums<'_>,
) -> Result<[PathBuf; 2], Problem> {
    let site = downloads.trim_end_matches('/');
    let architecture = checksums.architecture;
    let download = async |url: String, hex: &str| cache.url(&url, &format!("sha256:{hex}")).await;
    let url = format!(
        "{site}/containerd/containerd/releases/download/v{VERSION}/containerd-{VERSION}-linux-{architecture}.tar.gz"
    );
    let archive = download(url, checksums.containerd).await?;
    let url =
        format!("{site}/opencontainers/runc/releases/download/v{RUNC_VERSION}/runc.{architecture}");
    let runc = download(url, checksums.runc).await?;

    let folder = cache.scratch_file(PACKAGE)?;
    unpack(&archive, &folder).map_err(|error| problem("unpack", &archive, &error))?;
    let runtime = Runtime {
        architecture,
        containerd_version: VERSION,
        containerd: &folder,
        runc_version: RUNC_VERSION,
        runc: &runc,
    };
    runtime.pack(&folder)
}

fn unpack(archive: &Path, folder: &Path) -> io::Result<()> {
    fs::create_dir(folder)?;
    for entry in tar::Archive::new(GzDecoder::new(File::open(archive)?)).entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        let mut programs = CONTAINERD_PROGRAMS.into_iter();
        if let Some(name) = programs.find(|name| path.ends_with(Path::new("bin").join(name))) {
            io::copy(&mut entry, &mut File::create(folder.join(name))?)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::download::distribution::parse_platform;
    use crate::download::tests::{cache, web_server};
    use flate2::write::GzEncoder;
    use sha2::{Digest, Sha256};

    const RUNC: &str = "the program runc";

    fn archive() -> Vec<u8> {
        let mut tar = tar::Builder::new(GzEncoder::new(Vec::new(), Default::default()));
        for name in CONTAINERD_PROGRAMS.iter().chain(&["containerd-stress"]) {
            let mut header = tar::Header::new_gnu();
            header.set_size(name.len() as u64);
            let path = format!("bin/{name}");
            tar.append_data(&mut header, path, name.as_bytes()).unwrap();
        }
        tar.into_inner().unwrap().finish().unwrap()
    }

    #[test]
    fn the_need_depends_on_the_system_the_kubernetes_and_the_files_version() {
        for (system, kubernetes, named, expected) in [
            ("debian-12", "v1.35.2", "", None),
            ("debian-12", "v1.37.1", "", Some(Need::Recommended)),
            ("debian-13", "v1.38.0", "", Some(Need::Required)),
            ("debian-13", "v1.37.1", "1.7.24", None),
            ("ubuntu-24.04", "v1.38.0", "", None),
            ("ubuntu-24.04", "v1.33.4", VERSION, Some(Need::Required)),
        ] {
            let cluster = ClusterConfig {
                version: kubernetes.to_owned(),
                containerd_version: named.to_owned(),
                ..ClusterConfig::default()
            };
            let platform = parse_platform(&format!("{system}/amd64")).unwrap();
            assert_eq!(need(&cluster, &platform), expected, "{system} {kubernetes}");
        }
    }

    #[tokio::test]
    async fn only_files_with_the_checksums_become_packages_and_always_the_same() {
        let folder = tempfile::tempdir().unwrap();
        let cache = cache(folder.path());
        let runc = format!("/opencontainers/runc/releases/download/v{RUNC_VERSION}/runc.arm64 ");
        let respond = move |_, request: &str| match request.contains(&runc) {
            true => (200, RUNC.to_owned()),
            false => (200, "another archive".to_owned()),
        };
        let site = format!("http://{}/", web_server(usize::MAX, respond).await);
        let refused = packages(&cache, &site, "arm64").await.unwrap_err();
        assert!(refused.cause.contains(CHECKSUMS[1].containerd), "{refused}");

        // The server sends only text.
        let checksums = Checksums {
            architecture: "arm64",
            containerd: &hex::encode(Sha256::digest(archive())),
            runc: &hex::encode(Sha256::digest(RUNC)),
        };
        let cached = cache.folder.join("blobs").join(checksums.containerd);
        fs::write(cached, archive()).unwrap();
        let pack = async || {
            let files = download_and_pack(&cache, &site, &checksums).await.unwrap();
            files.map(|file| quorate_artifacts::describe(&file).unwrap())
        };
        let debs = pack().await;
        assert_eq!(debs, pack().await);
        let closure = quorate_artifacts::closure(&[format!("{PACKAGE}={VERSION}")], &debs, "arm64");
        assert_eq!(closure.debs, debs);
        let [arm64, amd64] = ["debian-12/arm64", "debian-12/amd64"].map(parse_platform);
        assert!(is_among(&debs, &arm64.unwrap()) && !is_among(&debs, &amd64.unwrap()));
    }
}
