//! Reads the data of a claim with the key, whether it is in packs or a full copy of version 0.5.0. Every call blocks.

mod packs;

pub use quorate_volume::archive::File;
pub use quorate_volume::restore::{Losses, Progress, Sending};
pub use quorate_volume::tree::Kind as FileKind;

use super::Vault;
use crate::backup::packs::content_path;
use packs::Decrypted;
use quorate_planner::history::{Content, Data, Tree};
use quorate_proto::v1::{Code, Problem};
use quorate_volume::archive::{self, Target};
use quorate_volume::failure::{self, Failure};
use quorate_volume::restore::Copy;
use quorate_volume::tree::{Folder, Selection};
use std::io::{self, BufRead, BufReader, BufWriter, ErrorKind, Read, Write};
use std::path::Path;

const BUFFER_BYTES: usize = 256 << 10;
/// A pack whose header is damaged looks like one for another key.
const PACKS_TRIED: usize = 3;

impl Vault {
    /// Fails only if the identity is not one of the data's recipients.
    pub fn ensure_opens_data(&self, data: &Data) -> Result<(), Problem> {
        let tree = match &data.content {
            Content::Archive(name) => return self.ensure_opens(name),
            Content::Tree(tree) => tree,
        };
        let mut refusal = Ok(());
        for id in tree.packs.iter().take(PACKS_TRIED) {
            match self.decrypt(&content_path(&tree.prefix, id)) {
                Ok(_) => return Ok(()),
                Err(problem) if problem.code == Code::BackupKey => refusal = Err(problem),
                Err(_) => {}
            }
        }
        refusal
    }

    /// Writes the compressed archive that a node unpacks. A full copy can neither skip nor lose anything.
    pub fn send_volume(
        &self,
        data: &Data,
        sending: &Sending,
        out: &mut dyn Write,
        progress: Progress,
    ) -> Result<Losses, Problem> {
        self.send(data, &Selection::default(), *sending, out, progress)
    }

    fn send(
        &self,
        data: &Data,
        selection: &Selection,
        sending: Sending,
        out: &mut dyn Write,
        progress: Progress,
    ) -> Result<Losses, Problem> {
        let name = match &data.content {
            Content::Tree(tree) => {
                return self.with_copy(data, tree, |copy| {
                    copy.send(selection, sending, out, progress)
                });
            }
            Content::Archive(name) => name,
        };
        self.with_archive(name, |input| {
            let mut compressed = archive::compressing(out)?;
            let mut bytes = 0;
            while let read @ [_, ..] = input
                .fill_buf()
                .map_err(|error| self.damaged(name, &error))?
            {
                let length = read.len();
                compressed.write_all(read)?;
                input.consume(length);
                progress(length as u64);
                bytes += length as u64;
            }
            if bytes != data.bytes {
                let cause = io::Error::other("it does not have the size that was uploaded");
                return Err(self.damaged(name, &cause).into());
            }
            compressed.finish()?.flush()?;
            Ok(Losses::default())
        })
    }

    /// `path` is relative, and empty for the whole volume.
    pub fn list_files(
        &self,
        data: &Data,
        path: &[u8],
        each: &mut dyn FnMut(File) -> io::Result<()>,
    ) -> Result<(), Problem> {
        let selection = Selection::new(path);
        let mut is_found = false;
        let each = &mut |file| {
            is_found = true;
            each(file)
        };
        match &data.content {
            Content::Tree(tree) => self.with_copy(data, tree, |copy| copy.list(&selection, each)),
            Content::Archive(name) => {
                self.with_archive(name, |input| archive::list(input, &selection, each))
            }
        }?;
        is_found.then_some(()).ok_or_else(|| no_such_path(path))
    }

    /// Writes the path below an empty directory. Lost content becomes zeros. Only root's files keep their owners.
    pub fn extract(
        &self,
        data: &Data,
        path: &[u8],
        into: &Path,
        progress: Progress,
    ) -> Result<Losses, Problem> {
        let explain =
            |failure: Failure| failure.explain("extract the files", &into.display().to_string());
        let top = Folder::top(into).map_err(explain)?;
        let target = Target {
            selection: Selection::new(path),
            keeps_owners: nix::unistd::geteuid().is_root(),
            // A volume's top is often open to all, because only its pods can reach it.
            restores_top: false,
            ..Target::new(&top, &|_| Ok(()))
        };
        let (sent, unpacked) = self.pipe(data, &target.selection, progress, |input| {
            archive::unpack(input, &target)
        });
        match (sent, unpacked) {
            (Ok(losses), Ok(true)) => Ok(losses),
            (Ok(_), Ok(false)) => Err(no_such_path(path)),
            (Err(problem), _) if problem.code != Code::File => Err(problem),
            (_, Err(failure)) => Err(explain(failure)),
            (Err(problem), Ok(_)) => Err(problem),
        }
    }

    /// Decrypts and decompresses all of it.
    pub fn verify_volume(&self, data: &Data, progress: Progress) -> Result<Losses, Problem> {
        let all = Selection::default();
        match self.pipe(data, &all, progress, |input| {
            archive::list(input, &all, &mut |_| Ok(()))
        }) {
            (Err(problem), _) if problem.code != Code::File => Err(problem),
            (_, Err(failure)) => Err(failure.explain("read the backup", "")),
            (sent, Ok(())) => sent,
        }
    }

    /// Lets another thread read the archive. When one side fails, the other does too: the sender with [`Code::File`].
    fn pipe<T: Send>(
        &self,
        data: &Data,
        selection: &Selection,
        progress: Progress,
        read: impl FnOnce(&mut dyn BufRead) -> failure::Result<T> + Send,
    ) -> (Result<Losses, Problem>, failure::Result<T>) {
        let (from, to) = match io::pipe() {
            Ok(pipe) => pipe,
            Err(error) => return (Ok(Losses::default()), Err(error.into())),
        };
        std::thread::scope(|scope| {
            let reading = scope.spawn(move || read(&mut archive::Decompressed::new(from)?));
            let sending = Sending {
                skip_bytes: 0,
                fills_gaps: true,
            };
            let sent = self.send(
                data,
                selection,
                sending,
                &mut BufWriter::with_capacity(BUFFER_BYTES, to),
                progress,
            );
            (
                sent,
                reading
                    .join()
                    .unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            )
        })
    }

    fn with_copy<T>(
        &self,
        data: &Data,
        tree: &Tree,
        read: impl FnOnce(Copy) -> failure::Result<T>,
    ) -> Result<T, Problem> {
        self.ensure_opens_data(data)?;
        let copy = Copy {
            packs: &Decrypted::new(self, tree),
            // A root that is not hexadecimal is reported as an invalid one.
            root: &hex::decode(&tree.root).unwrap_or_default(),
        };
        read(copy).map_err(|failure| {
            failure.explain("pass on the backup", &self.storage.url(&tree.prefix))
        })
    }

    fn with_archive<T>(
        &self,
        name: &str,
        read: impl FnOnce(&mut dyn BufRead) -> failure::Result<T>,
    ) -> Result<T, Problem> {
        let decrypted: &mut dyn Read = &mut self.decrypt(name)?;
        read(&mut BufReader::with_capacity(BUFFER_BYTES, decrypted)).map_err(
            |failure| match failure {
                Failure::Io(error) if error.kind() != ErrorKind::BrokenPipe => {
                    self.damaged(name, &error)
                }
                other @ (Failure::Io(_) | Failure::Problem(_) | Failure::Stopped) => {
                    other.explain("pass on the backup", &self.storage.url(name))
                }
            },
        )
    }
}

fn no_such_path(path: &[u8]) -> Problem {
    Problem::new(
        Code::MissingBackup,
        "the backup of the volume has no such path",
    )
    .at(String::from_utf8_lossy(path))
    .next("list its files: quorate backups files --from LOCATION --identity KEY CLAIM")
}
