//! The backup file format:
//!
//! ```text
//! quorate backup 1: holds private keys, keep it as safe as those     <- format version and warning
//! <checksum> {"made_unix_ms":..., "records":..., "place":{...}}       <- header
//! <checksum> {"key":..., "revision":..., "value":...}                <- one line for each record
//! sha256 <hex of everything before this line>
//! ```

use super::Installation;
use quorate_proto::v1::{Code, Problem};
use quorate_store::{Copy, Revision, json_line};
use quorate_system::clock;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::io::{BufRead, Read, Write};

/// The format version. This release reads no other.
const FORMAT_VERSION: u32 = 1;
const MAGIC: &str = "quorate backup ";
const WARNING: &str = ": holds private keys, keep it as safe as those\n";
const DIGEST: &str = "sha256 ";
/// A cluster file with all its attachments is smaller than 4 MiB.
const MAX_LINE: u64 = 64 * 1024 * 1024;

#[derive(Serialize, Deserialize)]
struct Header {
    made_unix_ms: i64,
    /// The version of quorate that wrote the backup.
    version: String,
    host: String,
    revision: Revision,
    records: usize,
    #[serde(rename = "place")]
    installation: Installation,
}

#[derive(Debug)]
pub struct Backup {
    pub made_unix_ms: i64,
    pub version: String,
    /// The host on which the backup was taken.
    pub host: String,
    pub installation: Installation,
    pub records: Copy,
}

pub fn write(installation: Installation, copy: &Copy, mut to: impl Write) -> Result<(), Problem> {
    let fail = |error: std::io::Error| {
        Problem::new(
            Code::BackupUnwritable,
            format!("cannot write a backup: {error}"),
        )
    };
    let header = Header {
        made_unix_ms: clock::unix_ms(),
        version: crate::VERSION.to_owned(),
        host: quorate_system::files::hostname(),
        revision: copy.revision(),
        records: copy.len(),
        installation,
    };
    let header = json_line::encode(&header)
        .map_err(|error| Problem::new(Code::BackupUnwritable, error.to_string()))?;
    let mut hash = Sha256::new();
    let start = [format!("{MAGIC}{FORMAT_VERSION}{WARNING}"), header];
    for line in start.into_iter().map(Ok).chain(copy.lines()) {
        let line = line?;
        hash.update(&line);
        to.write_all(line.as_bytes()).map_err(fail)?;
    }
    writeln!(to, "{DIGEST}{}", hex::encode(hash.finalize())).map_err(fail)?;
    to.flush().map_err(fail)
}

/// Fails unless the whole backup is intact.
pub fn read(from: impl BufRead) -> Result<Backup, Problem> {
    let mut lines = Lines {
        from,
        hash: Sha256::new(),
        number: 0,
    };
    check_format(&lines.next()?)?;
    let first = lines.next()?;
    let header: Header = json_line::decode(&first).ok_or_else(|| lines.damaged())?;
    let mut records = Copy::at(header.revision);
    for _ in 0..header.records {
        let text = lines.next()?;
        if !records.add(&text) {
            return Err(lines.damaged());
        }
    }
    let expected = hex::encode(lines.hash.clone().finalize());
    let stated = lines.next()?;
    if stated != format!("{DIGEST}{expected}\n") || !lines.next()?.is_empty() {
        return Err(lines.damaged());
    }
    Ok(Backup {
        made_unix_ms: header.made_unix_ms,
        version: header.version,
        host: header.host,
        installation: header.installation,
        records,
    })
}

fn check_format(first: &str) -> Result<(), Problem> {
    let form = first
        .strip_prefix(MAGIC)
        .and_then(|rest| rest.strip_suffix(WARNING))
        .and_then(|form| form.parse::<u32>().ok());
    match form {
        Some(FORMAT_VERSION) => Ok(()),
        Some(other) => Err(Problem::new(
            Code::BackupVersion,
            format!("the backup has format version {other}, but this version of quorate reads only version {FORMAT_VERSION}"),
        )
        .because("it was written by another version of quorate")
        .next("install the version of quorate that wrote it, restore, then upgrade")),
        None => Err(
            Problem::new(Code::BackupUnreadable, "the file is not a coordinator backup")
                .next("specify a file written by `quorate coordinator backup`"),
        ),
    }
}

struct Lines<R> {
    from: R,
    hash: Sha256,
    number: usize,
}

impl<R: BufRead> Lines<R> {
    /// Returns an empty string at the end of the file. Invalid UTF-8 counts as corruption.
    fn next(&mut self) -> Result<String, Problem> {
        self.number += 1;
        let mut bytes = Vec::new();
        (&mut self.from)
            .take(MAX_LINE)
            .read_until(b'\n', &mut bytes)
            .map_err(|error| {
                Problem::new(
                    Code::BackupUnreadable,
                    format!("cannot read the backup: {error}"),
                )
            })?;
        self.hash.update(&bytes);
        String::from_utf8(bytes).map_err(|_| self.damaged())
    }

    fn damaged(&self) -> Problem {
        Problem::new(
            Code::BackupDamaged,
            format!("the backup is corrupt or truncated at line {}", self.number),
        )
        .because("it was copied incompletely or modified in transit")
        .next("copy it again and compare `sha256sum` on both machines, or use an older backup; nothing was changed on this machine")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use quorate_store::{Key, Store, Transaction};

    async fn backup_bytes() -> Vec<u8> {
        let store = Store::in_memory();
        for number in 0..5_u32 {
            let put = Transaction::new().put(Key::node(&format!("n{number}")), &number);
            store.commit(put).await.unwrap();
        }
        let config = "advertise: a:1\nlisten: 127.0.0.1:7443\nstate_dir: /x\n";
        let installation = Installation {
            config: Config::parse(config).unwrap(),
            ca_cert_pem: "cert".to_owned(),
            ca_key_pem: "key".to_owned(),
        };
        let mut bytes = Vec::new();
        write(installation, &store.copy(), &mut bytes).unwrap();
        bytes
    }

    fn code(bytes: &[u8]) -> String {
        match read(bytes) {
            Ok(_) => "whole".to_owned(),
            Err(problem) => problem.code,
        }
    }

    #[tokio::test]
    async fn a_backup_round_trips() {
        let bytes = backup_bytes().await;
        assert!(bytes.starts_with(b"quorate backup 1: holds private keys"));
        let backup = read(bytes.as_slice()).unwrap();
        assert_eq!((backup.records.len(), backup.records.revision().0), (5, 5));
        assert_eq!(*backup.installation.ca_key_pem(), "key");
        assert_eq!(backup.installation.config.advertise, "a:1");
        assert!(!format!("{backup:?}").contains("ca_key"));
    }

    #[tokio::test]
    async fn a_truncated_backup_is_rejected() {
        let bytes = backup_bytes().await;
        for end in 0..bytes.len() {
            assert_ne!(code(&bytes[..end]), "whole", "{end}");
        }
        let twice = [bytes.as_slice(), bytes.as_slice()].concat();
        assert_eq!(code(&twice), "backup-damaged");
    }

    #[tokio::test]
    async fn every_flipped_bit_is_noticed() {
        let bytes = backup_bytes().await;
        for at in 0..bytes.len() {
            for bit in 0..8 {
                let mut wrong = bytes.clone();
                wrong[at] ^= 1 << bit;
                assert_ne!(code(&wrong), "whole", "byte {at} bit {bit}");
            }
        }
    }

    #[tokio::test]
    async fn missing_duplicated_and_reordered_lines_are_detected() {
        let text = String::from_utf8(backup_bytes().await).unwrap();
        let lines: Vec<&str> = text.split_inclusive('\n').collect();
        let mut gone = lines.clone();
        gone.remove(3);
        let mut doubled = lines.clone();
        doubled[3] = doubled[2];
        let mut exchanged = lines.clone();
        exchanged.swap(2, 3);
        for wrong in [gone, doubled, exchanged] {
            assert_eq!(code(wrong.concat().as_bytes()), "backup-damaged");
        }
    }

    #[tokio::test]
    async fn another_format_version_is_not_reported_as_corruption() {
        let text = String::from_utf8(backup_bytes().await).unwrap();
        let later = text.replacen("backup 1:", "backup 2:", 1);
        assert_eq!(code(later.as_bytes()), "backup-version");
        assert_eq!(code(b"a: yaml file\n"), "backup-unreadable");
        assert_eq!(code(b"\xff\xfe\n"), "backup-damaged");
    }
}
