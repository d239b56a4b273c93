//! Inspects a file on the machine that uploads it, to build its artifact metadata.

use super::architecture::{self, HEADER};
use super::{charts, images};
use digest_io::IoWrapper;
use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::sys::statvfs::{FsFlags, statvfs};
use quorate_proto::environment;
use quorate_proto::releases::version_in;
use quorate_proto::v1::{ArtifactKind, ArtifactRef, Code, Problem};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufReader, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

const BLOCK_BYTES: usize = 1024 * 1024;
const ELF: [u8; 4] = *b"\x7fELF";

/// Blocks while it reads the whole file to compute the digest.
pub fn describe(path: &Path) -> Result<ArtifactRef, Problem> {
    let name = path
        .file_name()
        .and_then(|name| name.to_str())
        .ok_or_else(|| {
            Problem::new(
                Code::InvalidArtifact,
                "the file name is missing or not valid UTF-8",
            )
            .at(show(path))
        })?;
    let (digest, size, start) = digest(path)?;
    let base = |kind: ArtifactKind| ArtifactRef {
        digest,
        kind: kind.into(),
        size,
        name: name.to_owned(),
        ..ArtifactRef::default()
    };
    let lower = name.to_ascii_lowercase();
    let ends = |suffixes: &[&str]| suffixes.iter().any(|suffix| lower.ends_with(suffix));
    if ends(&[".deb"]) {
        package(path, base(ArtifactKind::Deb))
    } else if let Some(chart) = ends(&[".tar.gz", ".tgz"])
        .then(|| charts::inspect(path))
        .flatten()
    {
        Ok(ArtifactRef {
            package: chart.name,
            version: chart.version,
            ..base(ArtifactKind::Chart)
        })
    } else if ends(&[".tar", ".tar.gz", ".tgz"]) {
        let images = images::inspect(path)?;
        Ok(ArtifactRef {
            images: images.tags.into_iter().collect(),
            architecture: architecture::of_images(images.architectures),
            ..base(ArtifactKind::Image)
        })
    } else if ends(&[".yaml", ".yml"]) {
        Ok(base(ArtifactKind::Manifest))
    } else if start.starts_with(&ELF) {
        Ok(ArtifactRef {
            architecture: architecture::of_program(&start),
            version: program_version(path, name),
            ..base(ArtifactKind::Binary)
        })
    } else {
        Err(Problem::new(
            Code::InvalidArtifact,
            "unsupported artifact type",
        )
        .at(show(path))
        .next(
            "add .deb packages, image archives (.tar, .tar.gz), ELF binaries, .yaml manifests or charts (.tgz)",
        ))
    }
}

/// A binary that prints no version within this time is broken or built for another architecture.
const VERSION_TIMEOUT_SECONDS: &str = "10";

/// Runs a Kubernetes or Helm binary to get its version, because nothing else distinguishes the files of two releases.
fn program_version(path: &Path, name: &str) -> String {
    let arguments: &[&str] = match name {
        "kubeadm" => &["version", "--output", "short"],
        "kubectl" => &["version", "--client"],
        "kubelet" => &["--version"],
        "helm" => &["version", "--short"],
        _ => return String::new(),
    };
    let Ok(path) = path.canonicalize() else {
        return String::new();
    };
    let mut run = environment::command("timeout");
    run.arg(VERSION_TIMEOUT_SECONDS);
    match in_memory_if_noexec(&path) {
        Some(copy) => run.arg("/dev/stdin").stdin(copy),
        None => run.arg(path),
    };
    let output = run.args(arguments).output();
    let printed = output.map(|it| it.stdout).unwrap_or_default();
    let printed = String::from_utf8_lossy(&printed);
    let version = version_in(&printed).and_then(|it| it.strip_prefix('v'));
    version.unwrap_or_default().to_owned()
}

/// A copy of an executable file whose file system runs no programs, as /tmp and /var/tmp do not on a hardened machine.
fn in_memory_if_noexec(path: &Path) -> Option<File> {
    let is_noexec = statvfs(path).ok()?.flags().contains(FsFlags::ST_NOEXEC);
    let is_executable = path.metadata().ok()?.permissions().mode() & 0o111 != 0;
    if !is_noexec || !is_executable {
        return None;
    }
    let mut copy = File::from(memfd_create("program", MFdFlags::MFD_CLOEXEC).ok()?);
    std::io::copy(&mut File::open(path).ok()?, &mut copy).ok()?;
    Some(copy)
}

/// Returns the digest, the size, and the first bytes, which identify an ELF binary.
fn digest(path: &Path) -> Result<(String, u64, Vec<u8>), Problem> {
    let fail = |error: std::io::Error| quorate_system::files::problem("read", path, &error);
    let mut file = BufReader::with_capacity(BLOCK_BYTES, File::open(path).map_err(fail)?);
    let mut start = Vec::new();
    let mut header = file.by_ref().take(HEADER as u64);
    header.read_to_end(&mut start).map_err(fail)?;
    let mut hash = IoWrapper(Sha256::new());
    let size = std::io::copy(&mut start.as_slice().chain(file), &mut hash).map_err(fail)?;
    let digest = format!("sha256:{}", hex::encode(hash.0.finalize()));
    Ok((digest, size, start))
}

fn package(path: &Path, base: ArtifactRef) -> Result<ArtifactRef, Problem> {
    let fail = |cause: String| {
        Problem::new(Code::InvalidArtifact, "dpkg-deb cannot read this package")
            .at(show(path))
            .because(cause)
    };
    // An absolute path cannot be mistaken for an option.
    let absolute = path
        .canonicalize()
        .map_err(|error| fail(error.to_string()))?;
    let output = environment::command("dpkg-deb")
        .arg("--field")
        .arg(&absolute)
        .args([
            "Package",
            "Version",
            "Pre-Depends",
            "Depends",
            "Provides",
            "Architecture",
        ])
        .output()
        .map_err(|error| fail(format!("cannot start dpkg-deb: {error}")))?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(fail(stderr.trim().to_owned()));
    }
    let fields = control_fields(&String::from_utf8_lossy(&output.stdout));
    let get = |name: &str| fields.get(name).cloned().unwrap_or_default();
    let name = get("Package");
    let version = get("Version");
    if name.is_empty() || version.is_empty() {
        return Err(fail(
            "its control file has no Package or Version field".to_owned(),
        ));
    }
    let depends: Vec<String> = [get("Pre-Depends"), get("Depends")]
        .into_iter()
        .filter(|field| !field.is_empty())
        .collect();
    Ok(ArtifactRef {
        package: name,
        version,
        depends: depends.join(", "),
        provides: get("Provides"),
        architecture: get("Architecture"),
        ..base
    })
}

/// Parses "Field: value" lines. A line that starts with whitespace continues the previous field.
fn control_fields(text: &str) -> BTreeMap<String, String> {
    let mut fields: BTreeMap<String, String> = BTreeMap::new();
    let mut current = None;
    for line in text.lines() {
        if line.starts_with([' ', '\t']) {
            if let Some(value) = current.as_ref().and_then(|name| fields.get_mut(name)) {
                value.push(' ');
                value.push_str(line.trim());
            }
        } else if let Some((name, value)) = line.split_once(':') {
            fields.insert(name.to_owned(), value.trim().to_owned());
            current = Some(name.to_owned());
        }
    }
    fields
}

fn show(path: &Path) -> String {
    path.display().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::path::PathBuf;

    fn file(folder: &Path, name: &str, content: &[u8]) -> PathBuf {
        let path = folder.join(name);
        fs::write(&path, content).unwrap();
        path
    }

    #[test]
    fn kinds_by_suffix_and_content() {
        let folder = tempfile::tempdir().unwrap();
        let elf = describe(&file(folder.path(), "etcd", b"\x7fELF rest")).unwrap();
        assert_eq!(
            (elf.kind(), elf.size, elf.name.as_str()),
            (ArtifactKind::Binary, 9, "etcd")
        );
        let yaml = describe(&file(folder.path(), "CNI.YAML", b"a: 1\n")).unwrap();
        assert_eq!(yaml.kind(), ArtifactKind::Manifest);
        let sum = hex::encode(Sha256::digest(b"a: 1\n"));
        assert_eq!(yaml.digest, format!("sha256:{sum}"));
        for (name, content) in [
            ("x", &b"#!/bin/sh"[..]),
            ("x.deb", b"no package"),
            ("x.tar", b"no archive"),
            ("e", b""),
        ] {
            let problem = describe(&file(folder.path(), name, content)).unwrap_err();
            assert_eq!(problem.code, "invalid-artifact", "{name}");
        }
    }

    #[test]
    fn the_architecture_is_read_from_the_elf_header() {
        let folder = tempfile::tempdir().unwrap();
        // The start of a 64-bit little-endian ELF header.
        let header = |machine: u8| {
            let mut header = b"\x7fELF\x02\x01\x01".to_vec();
            header.resize(16, 0);
            header.extend([2, 0, machine, 0, 1]);
            header
        };
        for (content, expected) in [
            (header(62), "amd64"),
            (header(183), "arm64"),
            (header(22), ""),
            (b"\x7fELF rest".to_vec(), ""),
        ] {
            let program = describe(&file(folder.path(), "etcd", &content)).unwrap();
            assert_eq!(program.architecture, expected, "{content:?}");
        }
        let real = describe(Path::new("/bin/sh")).unwrap();
        assert!(super::super::supports_architecture(
            &real,
            std::env::consts::ARCH
        ));
    }

    #[test]
    fn a_real_package() {
        let folder = tempfile::tempdir().unwrap();
        let tree = folder.path().join("tree");
        fs::create_dir_all(tree.join("DEBIAN")).unwrap();
        let control = "Package: demo\nVersion: 1:2.0-1\nArchitecture: all\nMaintainer: A <a@b.c>\nPre-Depends: dpkg (>= 1.15)\n\
                       Depends: libc6 (>= 2.34),\n iptables | nftables\nProvides: example\nDescription: x\n";
        fs::write(tree.join("DEBIAN/control"), control).unwrap();
        let deb = folder.path().join("-x.deb");
        let built = environment::command("dpkg-deb")
            .arg("--build")
            .arg(&tree)
            .arg(&deb)
            .output();
        let Ok(built) = built else { return };
        assert!(built.status.success());
        let read = describe(&deb).unwrap();
        assert_eq!(
            (read.package.as_str(), read.version.as_str()),
            ("demo", "1:2.0-1")
        );
        assert_eq!(
            read.depends,
            "dpkg (>= 1.15), libc6 (>= 2.34), iptables | nftables"
        );
        assert_eq!(
            (read.provides.as_str(), read.architecture.as_str()),
            ("example", "all")
        );
    }

    proptest::proptest! {
        #![proptest_config(crate::fuzz::config())]

        /// Control files are third-party input. A parsed field never contains a newline.
        #[test]
        fn fuzz_control_fields(text in crate::fuzz::damaged_text(&[
            "Package: demo\nVersion: 1:2.0-1\nDepends: libc6 (>= 2.34),\n iptables | nftables\nProvides: example\n",
        ])) {
            for (name, value) in control_fields(&text) {
                proptest::prop_assert!(!name.contains(['\n', ':']) && !value.contains('\n'), "{} {}", name, value);
                let _ = (quorate_proto::debian::relation::dependencies(&value), quorate_proto::debian::relation::provided(&value));
            }
        }
    }
}
