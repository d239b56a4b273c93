//! Gets the pinned containerd and runc, for a system whose own containerd is too old for the cluster's Kubernetes.

use super::cache::{Cache, failed};
use flate2::read::GzDecoder;
use quorate_artifacts::Platform;
use quorate_artifacts::runtime_packages::{CONTAINERD_PROGRAMS, Runtime};
use quorate_proto::releases::{self, CONTAINERD_2_ONLY, Minor, PINNED_REVISION, Version};
use quorate_proto::v1::{ArtifactRef, ClusterConfig, Problem};
use quorate_system::files::problem;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

pub const PACKAGE: &str = "containerd";
pub const DOWNLOADS: &str = "https://github.com";
/// The branch 2.3 has long-term support.
const VERSION: &str = "2.3.9";
const RUNC_VERSION: &str = "1.5.4";
/// A cluster file may name this patch release of the branch, or any later one.
const OLDEST_NAMED: Version = (2, 3, 4);

/// The SHA-256 checksums of the projects' files for an architecture.
struct Checksums<'a> {
    architecture: &'a str,
    containerd: &'a str,
    runc: &'a str,
}

const CHECKSUMS: [Checksums<'static>; 2] = [
    Checksums {
        architecture: "amd64",
        containerd: "53b589b39b35444d712dfc605754adb72b866fe14b09b991706ef50475fa5736",
        runc: "cb3340bc6f990d86cb1bd0167f2e74fdf0c035238adac367960f623838f95a1c",
    },
    Checksums {
        architecture: "arm64",
        containerd: "ed7d26cbf312ff51162888821d92170b18f55ed5776a585bf67cecae87c62e26",
        runc: "bfe0d025eef4c1da81e025e8cca5cc542063ae166d0c870fa63ebee640ca8124",
    },
];

/// How much a cluster depends on the pinned containerd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// Its Kubernetes still runs on the system's containerd.
    Recommended,
    Required,
}

/// The patch release of the pinned branch that the cluster file names, if it names one.
fn named(cluster: &ClusterConfig) -> Option<String> {
    let (minor, patch) = releases::parse_exact(&cluster.containerd_version)?;
    let version = (minor.0, minor.1, patch?);
    let is_offered = minor == Minor::of(OLDEST_NAMED) && version >= OLDEST_NAMED;
    is_offered.then(|| releases::dotted(version))
}

fn version(cluster: &ClusterConfig) -> String {
    named(cluster).unwrap_or_else(|| VERSION.to_owned())
}

pub fn need(cluster: &ClusterConfig, platform: &Platform) -> Option<Need> {
    if !cluster.containerd_version.is_empty() {
        return named(cluster).map(|_| Need::Required);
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
    cluster: &ClusterConfig,
    platform: &Platform,
) -> bool {
    let packed = format!("{}{PINNED_REVISION}", version(cluster));
    let is_chosen = |deb: &ArtifactRef| {
        let is_version_2 = releases::parse_version(&deb.version) >= Some((2, 0, 0));
        is_version_2 && !deb.version.ends_with(PINNED_REVISION)
    };
    let is_current = |deb: &ArtifactRef| deb.version == packed;
    let mut all = artifacts.into_iter().filter(|deb| platform.supports(deb));
    all.any(|deb| deb.package.starts_with(PACKAGE) && (is_current(deb) || is_chosen(deb)))
}

/// Returns the packages of containerd and runc.
pub async fn packages(
    cache: &Cache<'_>,
    downloads: &str,
    cluster: &ClusterConfig,
    architecture: &str,
) -> Result<[PathBuf; 2], Problem> {
    let mut all = CHECKSUMS.iter();
    let checksums = all.find(|known| known.architecture == architecture);
    let unknown = || failed(PACKAGE, format!("none is pinned for {architecture}"));
    download_and_pack(
        cache,
        downloads,
        &version(cluster),
        checksums.ok_or_else(unknown)?,
    )
    .await
}

async fn download_and_pack(
    cache: &Cache<'_>,
    downloads: &str,
    version: &str,
    checksums: &Checksums<'_>,
) -> Result<[PathBuf; 2], Problem> {
    let site = downloads.trim_end_matches('/');
    let architecture = checksums.architecture;
    let download = async |url: String, hex: &str| cache.url(&url, &format!("sha256:{hex}")).await;
    let url = format!(
        "{site}/containerd/containerd/releases/download/v{version}/containerd-{version}-linux-{architecture}.tar.gz"
    );
    let archive = match version {
        VERSION => download(url, checksums.containerd).await?,
        _ => cache.url_with_published_checksum(&url).await?,
    };
    let url =
        format!("{site}/opencontainers/runc/releases/download/v{RUNC_VERSION}/runc.{architecture}");
    let runc = download(url, checksums.runc).await?;

    let folder = cache.scratch_file(PACKAGE)?;
    unpack(&archive, &folder).map_err(|error| problem("unpack", &archive, &error))?;
    let runtime = Runtime {
        architecture,
        containerd_version: version,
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
            ("debian-13", "v1.38.0", "", Some(Need::Recommended)),
            ("debian-13", "v1.39.0", "", Some(Need::Required)),
            ("debian-13", "v1.37.1", "2.3.4", Some(Need::Required)),
            ("debian-13", "v1.37.1", "2.3.99", Some(Need::Required)),
            ("debian-13", "v1.37.1", "2.4.0", None),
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
        let cluster = ClusterConfig::default();
        let refused = packages(&cache, &site, &cluster, "arm64")
            .await
            .unwrap_err();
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
            let files = download_and_pack(&cache, &site, VERSION, &checksums)
                .await
                .unwrap();
            files.map(|file| quorate_artifacts::describe(&file).unwrap())
        };
        let debs = pack().await;
        assert_eq!(debs, pack().await);
        let closure = quorate_artifacts::closure(&[format!("{PACKAGE}={VERSION}")], &debs, "arm64");
        assert_eq!(closure.debs, debs);
        let [arm64, amd64] = ["debian-12/arm64", "debian-12/amd64"].map(parse_platform);
        let [arm64, amd64] = [arm64.unwrap(), amd64.unwrap()];
        assert!(is_among(&debs, &cluster, &arm64) && !is_among(&debs, &cluster, &amd64));

        // The server publishes the checksum of a later patch release.
        let published = format!("{}  containerd.tar.gz", checksums.containerd);
        let site = web_server(usize::MAX, move |_, _: &str| (200, published.clone())).await;
        let site = format!("http://{site}");
        let later = download_and_pack(&cache, &site, "2.3.99", &checksums).await;
        let later = later
            .unwrap()
            .map(|file| quorate_artifacts::describe(&file).unwrap());
        let cluster = ClusterConfig {
            containerd_version: "2.3.99".to_owned(),
            ..cluster
        };
        assert!(is_among(&later, &cluster, &arm64) && !is_among(&debs, &cluster, &arm64));
    }
}
