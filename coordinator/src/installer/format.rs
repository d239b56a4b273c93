//! The installer's file. Its **head** is a shell script padded to 4 KiB, the manifest's length, the manifest, and a seal over those.
//! The artifacts follow without gaps, and the manifest has their digests, so the seal covers every byte.

use super::key::{SEAL_BYTES, SigningKey, VendorKey, unseal};
use super::manifest::Manifest;
use quorate_proto::coordinators::PACKAGE;
use quorate_proto::limits::MAX_MESSAGE_BYTES;
use quorate_proto::v1::{ArtifactRef, Code, Problem};
use ring::digest::{Context, SHA256};

const PURPOSE: &[u8] = b"quorate installer\0";
const LAUNCHER: &str = include_str!("launcher.sh");
const LAUNCHER_BYTES: usize = 4096;
const MANIFEST_START: usize = LAUNCHER_BYTES + size_of::<u32>();
/// The head travels in one message, with the customer's settings and licence.
const MAX_HEAD_BYTES: usize = MAX_MESSAGE_BYTES - 256 * 1024;

/// A head whose signature is valid.
#[derive(Clone, Debug)]
pub struct Installer {
    pub vendor: VendorKey,
    pub manifest: Manifest,
    pub head: Vec<u8>,
}

impl Installer {
    /// How every installer starts.
    pub const MAGIC: &[u8] = b"#!/bin/sh\n# An installer made with quorate.\n";

    pub fn sign(manifest: Manifest, key: &SigningKey) -> Result<Self, Problem> {
        let json = serde_json::to_vec(&manifest).map_err(|error| damaged(&error.to_string()))?;
        let length = MANIFEST_START + json.len() + SEAL_BYTES;
        if length > MAX_HEAD_BYTES {
            let what = format!(
                "the charts, add-ons, icon and list of artifacts take {length} bytes; the limit is {MAX_HEAD_BYTES}"
            );
            return Err(Problem::new(Code::FileTooLarge, what)
                .next("move large files from the charts into images"));
        }
        // The launcher needs the offsets, which depend only on the head's length.
        let mut installer = Installer {
            vendor: key.vendor(),
            manifest,
            head: vec![0; length],
        };
        let mut content = installer.launcher().into_bytes();
        content.resize(LAUNCHER_BYTES, b'\n');
        content.extend((json.len() as u32).to_be_bytes());
        content.extend(json);
        installer.head = key.seal(PURPOSE, &content);
        Ok(installer)
    }

    fn launcher(&self) -> String {
        let case = |architecture: &str| {
            let (package, offset) = self
                .artifacts()
                .find(|(one, _)| one.package == PACKAGE && one.architecture == architecture)?;
            let digest = hex::encode(hex::decode(package.digest.strip_prefix("sha256:")?).ok()?);
            Some(format!(
                "{architecture}) start={} length={} digest={digest} ;;\n",
                offset + 1,
                package.size
            ))
        };
        let cases = String::from_iter(["amd64", "arm64"].into_iter().filter_map(case));
        LAUNCHER
            .replace("@SIZE@", &self.size().to_string())
            .replace("@CASES@", &cases)
    }

    pub fn of_head(head: Vec<u8>) -> Result<Self, Problem> {
        let (vendor, content) =
            unseal(PURPOSE, &head).ok_or_else(|| damaged("its signature does not match"))?;
        let manifest = serde_json::from_slice(content.get(MANIFEST_START..).unwrap_or_default())
            .map_err(|error| {
                Problem::new(
                    Code::InvalidInstaller,
                    "this release of quorate cannot read the installer",
                )
                .because(error.to_string())
                .next("ask the vendor which version to install before this one")
            })?;
        Ok(Installer {
            vendor,
            manifest,
            head,
        })
    }

    /// Each with its offset in the file.
    pub fn artifacts(&self) -> impl Iterator<Item = (&ArtifactRef, u64)> {
        let mut end = self.head.len() as u64;
        let located = Vec::from_iter(self.manifest.artifacts.iter().map(|artifact| {
            let start = end;
            end = end.saturating_add(artifact.size);
            (artifact, start)
        }));
        located.into_iter()
    }

    pub fn size(&self) -> u64 {
        let sizes = self.manifest.artifacts.iter().map(|artifact| artifact.size);
        sizes.fold(self.head.len() as u64, u64::saturating_add)
    }

    pub fn check_vendor(&self, vendor: &VendorKey) -> Result<(), Problem> {
        if self.vendor == *vendor {
            return Ok(());
        }
        Err(Problem::new(
            Code::RefusedInstaller,
            "the installer is from another vendor",
        )
        .because(format!(
            "it is signed with {}, not with {vendor}",
            self.vendor
        ))
        .next("get the file from the application's vendor; nothing was changed"))
    }

    /// Whether it may take the place of this application. The same version may.
    pub fn check_succeeds(
        &self,
        vendor: &VendorKey,
        name: &str,
        version: &str,
    ) -> Result<(), Problem> {
        self.check_vendor(vendor)?;
        let new = &self.manifest;
        let what = if new.name != name {
            format!("the installer is for another application, {}", new.name)
        } else if new.compare(version).is_lt() {
            format!("the installer has an older version, {}", new.version)
        } else {
            return Ok(());
        };
        Err(Problem::new(Code::RefusedInstaller, what).next(format!(
            "use an installer of {name} {version} or later; nothing was changed"
        )))
    }
}

/// Verifies a file as it streams by, and keeps only its head.
#[derive(Default)]
pub struct Verifier {
    head: Vec<u8>,
    installer: Option<Installer>,
    /// How many artifacts are verified.
    verified: usize,
    /// The hash and the length of what has arrived of the next one.
    partial: Option<(Context, u64)>,
}

impl Verifier {
    pub fn update(&mut self, mut bytes: &[u8]) -> Result<(), Problem> {
        while !bytes.is_empty() {
            bytes = &bytes[self.take(bytes)?..];
        }
        Ok(())
    }

    /// Returns how many of the bytes belong to the current part of the file.
    fn take(&mut self, bytes: &[u8]) -> Result<usize, Problem> {
        let Some(installer) = &self.installer else {
            let taken = bytes.len().min(self.head_length()? - self.head.len());
            self.head.extend_from_slice(&bytes[..taken]);
            if self.head.len() == self.head_length()? {
                self.installer = Some(Installer::of_head(std::mem::take(&mut self.head))?);
            }
            return Ok(taken);
        };
        let artifact = installer
            .manifest
            .artifacts
            .get(self.verified)
            .ok_or_else(|| damaged("something is appended to it"))?;
        let (mut hash, done) = self
            .partial
            .take()
            .unwrap_or_else(|| (Context::new(&SHA256), 0));
        let taken = (artifact.size - done).min(bytes.len() as u64);
        hash.update(&bytes[..taken as usize]);
        if done + taken < artifact.size {
            self.partial = Some((hash, done + taken));
        } else if artifact.digest == format!("sha256:{}", hex::encode(hash.finish())) {
            self.verified += 1;
        } else {
            return Err(damaged(&format!(
                "{} does not match its digest",
                artifact.name
            )));
        }
        Ok(taken as usize)
    }

    /// As far as it is known yet.
    fn head_length(&self) -> Result<usize, Problem> {
        if self
            .head
            .iter()
            .zip(Installer::MAGIC)
            .any(|(found, expected)| found != expected)
        {
            return Err(
                Problem::new(Code::InvalidInstaller, "the file is not an installer")
                    .next("use the vendor's file, unpacked if it came in an archive"),
            );
        }
        let Some(length) = self
            .head
            .get(LAUNCHER_BYTES..)
            .and_then(|rest| rest.first_chunk::<4>())
        else {
            return Ok(MANIFEST_START);
        };
        let length = MANIFEST_START + u32::from_be_bytes(*length) as usize + SEAL_BYTES;
        (length <= MAX_HEAD_BYTES)
            .then_some(length)
            .ok_or_else(|| damaged("its manifest is too long"))
    }

    /// Known once the head has arrived, so that an unwanted file can be refused early.
    pub fn installer(&self) -> Option<&Installer> {
        self.installer.as_ref()
    }

    pub fn finish(self) -> Result<Installer, Problem> {
        let verified = self.verified;
        let whole = self
            .installer
            .filter(|installer| installer.manifest.artifacts.len() == verified);
        whole.ok_or_else(|| Problem {
            what: "the installer is incomplete".to_owned(),
            ..damaged("")
        })
    }
}

fn damaged(cause: &str) -> Problem {
    Problem::new(
        Code::InvalidInstaller,
        "the installer has been altered or damaged",
    )
    .because(cause)
    .next("download or copy the file again; nothing was changed")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::installer::testing::{file, key};

    fn verify(file: &[u8], chunk: usize) -> Result<Installer, Problem> {
        let mut verifier = Verifier::default();
        file.chunks(chunk)
            .try_for_each(|bytes| verifier.update(bytes))?;
        verifier.finish()
    }

    #[test]
    fn no_byte_can_be_changed_removed_or_added() {
        let file = file(&key(1), Manifest::default(), &[b"first", b"second"]);
        for chunk in [1, 7, MANIFEST_START, file.len()] {
            let installer = verify(&file, chunk).unwrap();
            assert_eq!(
                &file[installer.artifacts().last().unwrap().1 as usize..],
                b"second"
            );
        }
        for at in 0..file.len() {
            let mut altered = file.clone();
            altered[at] ^= 1;
            assert!(verify(&altered, 1000).is_err(), "{at}");
            assert_eq!(
                verify(&file[..at], 1000).unwrap_err().what,
                "the installer is incomplete"
            );
        }
        assert!(verify(&[&file[..], b"\n"].concat(), 1000).is_err());
    }

    #[test]
    fn only_the_same_vendors_application_succeeds_and_never_an_older_one() {
        let manifest = Manifest {
            name: "notes".into(),
            version: "1.10.0".into(),
            ..Manifest::default()
        };
        let installer = Installer::sign(manifest, &key(1)).unwrap();
        let succeeds = |seed, name, version| {
            installer
                .check_succeeds(&key(seed).vendor(), name, version)
                .is_ok()
        };
        assert!(
            ["1.9.0", "1.10.0-rc.1", "v1.10.0"]
                .into_iter()
                .all(|version| succeeds(1, "notes", version))
        );
        assert!(
            !succeeds(1, "notes", "1.10.1")
                && !succeeds(1, "shop", "1.0.0")
                && !succeeds(2, "notes", "1.0.0")
        );
    }
}
