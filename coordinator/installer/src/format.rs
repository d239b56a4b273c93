//! The installer's file. Its **head** is a shell script padded to 4 KiB, the release's length, the release, and a seal over those.
//! The artifacts follow without gaps, and the release has their digests, so the seal covers every byte.

use super::key::{SEAL_BYTES, SigningKey, unseal};
use prost::Message;
use quorate_proto::coordinators::PACKAGE;
use quorate_proto::v1::{ApplicationRelease, Code, Problem};
use ring::digest::{Context, SHA256};
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// How every installer starts.
pub const MAGIC: &[u8] = b"#!/bin/sh\n# An installer made with quorate.\n";
const PURPOSE: &[u8] = b"quorate installer\0";
const LAUNCHER: &str = include_str!("launcher.sh");
const LAUNCHER_BYTES: usize = 4096;
const RELEASE_START: usize = LAUNCHER_BYTES + size_of::<u32>();
/// Leaves room in a message for the customer's settings and nodes.
pub const MAX_RELEASE_BYTES: usize = 3 * 1024 * 1024;
const BLOCK_BYTES: u64 = 256 * 1024;

#[derive(Clone, Debug)]
pub struct Installer {
    pub release: ApplicationRelease,
    /// Where each of the release's artifacts starts in the file.
    pub offsets: Vec<u64>,
}

/// The refusal of a release that is larger than [`MAX_RELEASE_BYTES`].
pub fn too_large(cause: String) -> Problem {
    let what = "the charts, the add-ons and the icon do not fit in an installer's 3 MiB";
    Problem::new(Code::FileTooLarge, what)
        .because(format!(
            "{cause}; a chart takes a third more than its .tgz file"
        ))
        .next("move large files from the charts into images, or list them in .helmignore")
}

pub fn head(release: &ApplicationRelease, key: &SigningKey) -> Result<Vec<u8>, Problem> {
    let length = release.encoded_len();
    if length > MAX_RELEASE_BYTES {
        return Err(too_large(format!(
            "with the list of artifacts, they take {length} bytes"
        )));
    }
    let mut content = launcher(release, (RELEASE_START + length + SEAL_BYTES) as u64).into_bytes();
    content.resize(LAUNCHER_BYTES, b'\n');
    content.extend((length as u32).to_be_bytes());
    content.extend(release.encode_to_vec());
    Ok(key.seal(PURPOSE, &content))
}

/// Only numbers get into the script.
fn launcher(release: &ApplicationRelease, head_bytes: u64) -> String {
    let all = &release.artifacts;
    let offset = |at: usize| head_bytes + all[..at].iter().map(|one| one.size).sum::<u64>();
    let case = |architecture: &str| {
        let at = all
            .iter()
            .position(|one| one.package == PACKAGE && one.architecture == architecture)?;
        let digest = hex::encode(hex::decode(all[at].digest.strip_prefix("sha256:")?).ok()?);
        let start = offset(at) + 1;
        let length = all[at].size;
        Some(format!(
            "{architecture}) start={start} length={length} digest={digest} ;;\n"
        ))
    };
    let cases = String::from_iter(["amd64", "arm64"].into_iter().filter_map(case));
    LAUNCHER
        .replace("@SIZE@", &offset(all.len()).to_string())
        .replace("@CASES@", &cases)
}

/// Blocks while it verifies the whole file.
pub fn open(path: &Path) -> Result<Installer, Problem> {
    verify(
        std::fs::File::open(path)
            .map_err(|error| quorate_system::files::problem("read", path, &error))?,
    )
}

/// Reads the stream once, and keeps only its head in memory. Anyone can sign a file, so the caller must compare the `vendor_key`.
pub fn verify(mut file: impl Read) -> Result<Installer, Problem> {
    let (release, mut offset) = read_head(&mut file)?;
    let mut offsets = Vec::new();
    let mut buffer = vec![0; BLOCK_BYTES as usize];
    for artifact in &release.artifacts {
        let mut hash = Context::new(&SHA256);
        for done in (0..artifact.size).step_by(buffer.len()) {
            let block = &mut buffer[..BLOCK_BYTES.min(artifact.size - done) as usize];
            file.read_exact(block).map_err(unreadable)?;
            hash.update(block);
        }
        if artifact.digest != format!("sha256:{}", hex::encode(hash.finish())) {
            return Err(damaged(format!(
                "{} does not match its digest",
                artifact.name
            )));
        }
        offsets.push(offset);
        offset += artifact.size;
    }
    match file.read(&mut buffer).map_err(unreadable)? {
        0 => Ok(Installer { release, offsets }),
        _ => Err(damaged("something is appended to it")),
    }
}

/// Verifies the script and the release, and reads no artifact. It returns no offsets, so that no unverified artifact can be used.
pub fn verify_head(mut file: impl Read) -> Result<ApplicationRelease, Problem> {
    read_head(&mut file).map(|(release, _)| release)
}

/// Also returns the head's length.
fn read_head(file: &mut impl Read) -> Result<(ApplicationRelease, u64), Problem> {
    let mut head = Vec::new();
    let mut length = [0; 4];
    file.by_ref()
        .take(LAUNCHER_BYTES as u64)
        .read_to_end(&mut head)
        .map_err(unreadable)?;
    if !head.starts_with(MAGIC) && !MAGIC.starts_with(&head) {
        return Err(invalid("the file is not an installer")
            .next("use the vendor's file, unpacked if it came in an archive"));
    }
    file.read_exact(&mut length).map_err(unreadable)?;
    head.extend(length);
    let length = u32::from_be_bytes(length) as usize;
    if length > MAX_RELEASE_BYTES {
        return Err(damaged("its description is too long"));
    }
    head.resize(RELEASE_START + length + SEAL_BYTES, 0);
    file.read_exact(&mut head[RELEASE_START..])
        .map_err(unreadable)?;
    let (vendor_key, content) =
        unseal(PURPOSE, &head).ok_or_else(|| damaged("its signature does not match"))?;
    let mut release = ApplicationRelease::decode(&content[RELEASE_START..])
        .map_err(|error| damaged(error.to_string()))?;
    release.vendor_key = vendor_key;
    Ok((release, head.len() as u64))
}

fn invalid(what: &str) -> Problem {
    Problem::new(Code::InvalidInstaller, what)
        .next("download or copy the file again; nothing was changed")
}

fn damaged(cause: impl Into<String>) -> Problem {
    invalid("the installer has been altered or damaged").because(cause)
}

fn unreadable(error: io::Error) -> Problem {
    match error.kind() == ErrorKind::UnexpectedEof {
        true => invalid("the installer is incomplete"),
        false => invalid("the installer cannot be read").because(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{file, key};

    #[test]
    fn the_head_is_verified_without_the_artifacts() {
        let file = file(1, ApplicationRelease::default(), &[b"first"]);
        let whole = verify(&file[..]).unwrap();
        let head = &file[..whole.offsets[0] as usize];
        assert_eq!(verify_head(head).unwrap(), whole.release);
        for at in [MAGIC.len(), RELEASE_START, head.len() - 1] {
            let mut altered = head.to_vec();
            altered[at] ^= 1;
            assert!(verify_head(&altered[..]).is_err(), "{at}");
        }
    }

    #[test]
    fn no_byte_can_be_changed_removed_or_added_and_no_other_vendor_claimed() {
        let claimed = ApplicationRelease {
            vendor_key: key(2).public(),
            ..Default::default()
        };
        let file = file(1, claimed, &[b"first", b"second"]);
        let installer = verify(&file[..]).unwrap();
        assert_eq!(installer.release.vendor_key, key(1).public());
        assert_eq!(&file[installer.offsets[1] as usize..], b"second");
        for at in 0..file.len() {
            let mut altered = file.clone();
            altered[at] ^= 1;
            assert!(verify(&altered[..]).is_err(), "{at}");
            assert!(
                verify(&file[..at])
                    .unwrap_err()
                    .what
                    .ends_with("incomplete")
            );
        }
        assert!(verify(&[&file[..], b"\n"].concat()[..]).is_err());
    }
}
