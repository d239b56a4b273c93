//! Sends the backups of volumes to their nodes, and continues where an earlier attempt has stopped.
//!
//! Each arrives in a new directory that no pod uses yet, so a failure changes nothing.

use super::blocking;
use super::source::Vault;
use super::source::volume::{Losses, Sending};
use quorate_planner::history::Data;
use quorate_proto::limits::ARTIFACT_CHUNK_BYTES;
use quorate_proto::v1::import_volume_request::Part;
use quorate_proto::v1::{
    Code, ImportProgress, ImportVolumeHeader, ImportVolumeRequest, ImportVolumeResponse, Problem,
    Resumption,
};
use quorate_text::names::one_per_line;
use quorate_text::units::bytes;
use sha2::{Digest, Sha256};
use std::io::{self, Write};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use ulid::Ulid;

const READ_AHEAD: usize = 4;

/// It gets the increments of the bytes that have been read.
pub type Meter = Box<dyn FnMut(u64) + Send>;
pub type Parts = ReceiverStream<ImportVolumeRequest>;

/// The command line or the console. It makes the calls, and shows the progress.
pub trait Importer {
    type Error: From<Problem>;

    fn import_volume(
        &self,
        parts: Parts,
    ) -> impl Future<Output = Result<ImportVolumeResponse, Self::Error>>;

    /// Announces a step. The step ends when the meter is dropped.
    fn begin(&self, volume: &Volume, step: Step) -> Meter;
}

/// A backup with its destination.
pub struct Volume {
    /// Its `id`, `bytes` and `resumption` are filled in here.
    pub header: ImportVolumeHeader,
    pub data: Data,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Send,
    /// The node has so many bytes from an earlier attempt.
    Continue(u64),
    /// The node has everything from an earlier attempt.
    Skip,
    /// Another volume has failed, so this one is only searched for damage.
    Check,
}

/// What happens to a backup with lost content.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Gaps {
    #[default]
    Refuse,
    FillWithZeros,
}

/// The ID of the new directories.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportId {
    pub text: String,
    is_resumable: bool,
}

/// The files of a claim that have lost content.
#[derive(Clone, Debug)]
pub struct Damage {
    pub claim: String,
    /// These are only the first ones if there are very many.
    pub files: Vec<String>,
    pub count: u64,
}

pub enum Imported {
    /// The nodes have all directories. There is damage only with [`Gaps::FillWithZeros`].
    All { id: String, damage: Vec<Damage> },
    /// The list is not empty.
    Refused(Vec<Damage>),
}

impl Volume {
    pub fn describe(&self, step: Step) -> String {
        let ImportVolumeHeader { claim, node, .. } = &self.header;
        match step {
            Step::Send => format!("sending {claim} to {node}"),
            Step::Continue(had) => format!(
                "continuing to send {claim} to {node}, which has {} from an earlier attempt",
                bytes(had)
            ),
            Step::Skip => format!("continuing: {node} has all of {claim} from an earlier attempt"),
            Step::Check => format!("looking for damage in {claim}"),
        }
    }
}

impl Gaps {
    pub fn of(is_partial: bool) -> Self {
        match is_partial {
            true => Gaps::FillWithZeros,
            false => Gaps::Refuse,
        }
    }
}

impl ImportId {
    /// The same data and `circumstances` give the same ID, unless the import cannot be continued.
    pub fn new(circumstances: &[&str], data: &[&Data], gaps: Gaps) -> Self {
        let is_resumable = gaps == Gaps::Refuse && data.iter().all(|it| it.tree().is_some());
        let trees = data.iter().filter_map(|it| it.tree());
        let roots = trees.flat_map(|tree| [tree.prefix.as_str(), tree.root.as_str()]);
        let mut hasher = Sha256::new();
        for part in circumstances.iter().copied().chain(roots) {
            hasher.update(part.as_bytes());
            hasher.update(b"\0");
        }
        let digest = hasher.finalize();
        let number = (digest.iter().take(16)).fold(0, |all, byte| (all << 8) | u128::from(*byte));
        let id = match is_resumable {
            true => Ulid::from(number),
            false => Ulid::generate(),
        };
        ImportId {
            text: id.to_string(),
            is_resumable,
        }
    }
}

impl Damage {
    fn of(volume: &Volume, losses: Losses) -> Option<Self> {
        (!losses.is_empty()).then(|| Damage {
            claim: volume.header.claim.clone(),
            files: losses.files,
            count: losses.count,
        })
    }

    /// The sentence above [`Self::lines`].
    pub fn headline(&self, gaps: Gaps) -> String {
        let claim = &self.claim;
        let files = match self.count {
            1 => "1 file".to_owned(),
            count => format!("{count} files"),
        };
        match gaps {
            Gaps::Refuse => format!("the backup of {claim} has lost content of {files}:"),
            Gaps::FillWithZeros => {
                format!("{claim} gets zeros in place of the lost content of {files}:")
            }
        }
    }

    /// One line for each file.
    pub fn lines(&self) -> Vec<String> {
        one_per_line(&self.files, self.count)
    }
}

/// The failure after [`Imported::Refused`]. The caller adds the next step.
pub fn refusal() -> Problem {
    Problem::new(
        Code::BackupDamaged,
        "the backup is damaged; nothing was changed",
    )
}

/// Sends all volumes into directories with one ID. That is another than `id` if a volume has used `id` before.
pub async fn import<I: Importer>(
    importer: &I,
    vault: &Arc<Vault>,
    volumes: &[Volume],
    id: &ImportId,
    gaps: Gaps,
) -> Result<Imported, I::Error> {
    let (id, steps) = first_steps(importer, volumes, id).await?;
    let mut damage = Vec::new();
    for (volume, step) in volumes.iter().zip(steps) {
        let has_failed = gaps == Gaps::Refuse && !damage.is_empty();
        let step = match has_failed && step != Step::Skip {
            true => Step::Check,
            false => step,
        };
        let meter = importer.begin(volume, step);
        let sending = |skip_bytes| Sending {
            skip_bytes,
            fills_gaps: gaps == Gaps::FillWithZeros,
        };
        let losses = match step {
            Step::Send => send(importer, vault, volume, &id, sending(0), meter).await?,
            Step::Continue(had) => send(importer, vault, volume, &id, sending(had), meter).await?,
            Step::Skip => Losses::default(),
            Step::Check => check(vault, volume, meter).await?,
        };
        damage.extend(Damage::of(volume, losses));
    }
    Ok(match gaps == Gaps::Refuse && !damage.is_empty() {
        true => Imported::Refused(damage),
        false => Imported::All {
            id: id.text,
            damage,
        },
    })
}

/// Asks each node what it has.
async fn first_steps<I: Importer>(
    importer: &I,
    volumes: &[Volume],
    id: &ImportId,
) -> Result<(ImportId, Vec<Step>), I::Error> {
    let from_the_start = vec![Step::Send; volumes.len()];
    if !id.is_resumable {
        return Ok((id.clone(), from_the_start));
    }
    let mut steps = Vec::new();
    for volume in volumes {
        let question = Resumption {
            only_asks: true,
            skip_bytes: 0,
        };
        let (sender, parts) = begin_call(volume, id, question);
        drop(sender);
        let response = importer.import_volume(parts).await?;
        steps.push(match response.progress.unwrap_or_default() {
            ImportProgress { used: true, .. } => {
                let fresh = ImportId {
                    text: Ulid::generate().to_string(),
                    is_resumable: false,
                };
                return Ok((fresh, from_the_start));
            }
            ImportProgress { whole: true, .. } => Step::Skip,
            ImportProgress { bytes: 0, .. } => Step::Send,
            ImportProgress { bytes, .. } => Step::Continue(bytes),
        });
    }
    Ok((id.clone(), steps))
}

/// The stream has the header already.
fn begin_call(
    volume: &Volume,
    id: &ImportId,
    resumption: Resumption,
) -> (mpsc::Sender<ImportVolumeRequest>, Parts) {
    let header = ImportVolumeHeader {
        id: id.text.clone(),
        bytes: volume.data.bytes,
        resumption: id.is_resumable.then_some(resumption),
        ..volume.header.clone()
    };
    let part = Some(Part::Header(header));
    let (sender, receiver) = mpsc::channel(READ_AHEAD);
    // A new channel is open and has room.
    let _ = sender.try_send(ImportVolumeRequest { part });
    (sender, ReceiverStream::new(receiver))
}

async fn send<I: Importer>(
    importer: &I,
    vault: &Arc<Vault>,
    volume: &Volume,
    id: &ImportId,
    sending: Sending,
    mut meter: Meter,
) -> Result<Losses, I::Error> {
    let resumption = Resumption {
        only_asks: false,
        skip_bytes: sending.skip_bytes,
    };
    let (sender, parts) = begin_call(volume, id, resumption);
    let fills_gaps = sending.fills_gaps;
    let (vault, data) = (Arc::clone(vault), volume.data.clone());
    let reading = blocking(move || {
        let mut out = Chunks::new(sender);
        let read = vault.send_volume(&data, &sending, &mut out, &mut meter);
        // The response says why the call has ended.
        if read.is_err() && out.has_ended {
            return Ok(Losses::default());
        }
        out.send();
        read
    });
    let (read, stored) = tokio::join!(reading, importer.import_volume(parts));
    // A backup that cannot be read is the cause of any error from the coordinator.
    let losses = read?;
    if losses.is_empty() || fills_gaps {
        stored?;
    }
    Ok(losses)
}

async fn check(vault: &Arc<Vault>, volume: &Volume, mut meter: Meter) -> Result<Losses, Problem> {
    let (vault, data) = (Arc::clone(vault), volume.data.clone());
    blocking(move || vault.verify_volume(&data, &mut meter)).await
}

/// Cuts what is written into the messages of a call. Only [`Self::send`] passes on a last short one.
struct Chunks {
    sender: mpsc::Sender<ImportVolumeRequest>,
    pending: Vec<u8>,
    has_ended: bool,
}

impl Chunks {
    fn new(sender: mpsc::Sender<ImportVolumeRequest>) -> Self {
        Chunks {
            sender,
            pending: Vec::new(),
            has_ended: false,
        }
    }

    fn send(&mut self) {
        if self.pending.is_empty() {
            return;
        }
        let part = Some(Part::Data(std::mem::take(&mut self.pending)));
        let sent = self.sender.blocking_send(ImportVolumeRequest { part });
        self.has_ended = sent.is_err();
    }
}

impl Write for Chunks {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        if self.pending.len() == ARTIFACT_CHUNK_BYTES {
            self.send();
        }
        if self.has_ended {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        let room = ARTIFACT_CHUNK_BYTES - self.pending.len();
        let taken = data.len().min(room);
        self.pending.reserve_exact(room);
        self.pending.extend_from_slice(&data[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_planner::history::{Content, Tree};
    use tokio_stream::StreamExt;

    fn tree(root: &str) -> Data {
        let tree = Tree {
            root: root.into(),
            ..Tree::default()
        };
        Data {
            content: Content::Tree(tree),
            ..Data::default()
        }
    }

    fn id(path: &str, data: &Data, gaps: Gaps) -> ImportId {
        ImportId::new(&["cluster", path], &[data], gaps)
    }

    #[test]
    fn only_a_repetition_that_can_continue_has_the_same_id() {
        let first = id("/a", &tree("01"), Gaps::Refuse);
        assert_eq!(first, id("/a", &tree("01"), Gaps::Refuse));
        assert!(Ulid::from_string(&first.text).is_ok());
        assert_ne!(first, id("/b", &tree("01"), Gaps::Refuse));
        assert_ne!(first, id("/a", &tree("02"), Gaps::Refuse));
        let full_copy = Data {
            content: Content::Archive("copy".into()),
            ..Data::default()
        };
        for (data, gaps) in [(full_copy, Gaps::Refuse), (tree("01"), Gaps::FillWithZeros)] {
            assert_ne!(id("/a", &data, gaps), id("/a", &data, gaps));
        }
    }

    /// Each node's name is its answer.
    struct Nodes;

    impl Importer for Nodes {
        type Error = Problem;

        async fn import_volume(&self, mut parts: Parts) -> Result<ImportVolumeResponse, Problem> {
            let Some(Part::Header(header)) = parts.next().await.unwrap().part else {
                panic!("the call has no header");
            };
            assert!(header.resumption.unwrap().only_asks && parts.next().await.is_none());
            let progress = Some(ImportProgress {
                whole: header.node == "whole",
                used: header.node == "used",
                bytes: header.node.parse().unwrap_or_default(),
            });
            Ok(ImportVolumeResponse { progress })
        }

        fn begin(&self, _: &Volume, _: Step) -> Meter {
            Box::new(|_| {})
        }
    }

    fn volume(node: &str) -> Volume {
        let header = ImportVolumeHeader {
            node: node.into(),
            ..ImportVolumeHeader::default()
        };
        let data = tree("01");
        Volume { header, data }
    }

    #[tokio::test]
    async fn each_volume_continues_unless_one_has_used_the_id() {
        let derived = id("/a", &tree("01"), Gaps::Refuse);
        let volumes = ["whole", "7", "0"].map(volume);
        let (kept, steps) = first_steps(&Nodes, &volumes, &derived).await.unwrap();
        assert_eq!(kept, derived);
        assert_eq!(steps, [Step::Skip, Step::Continue(7), Step::Send]);

        let volumes = ["whole", "used"].map(volume);
        let (fresh, steps) = first_steps(&Nodes, &volumes, &derived).await.unwrap();
        assert_ne!(fresh.text, derived.text);
        assert_eq!(steps, [Step::Send, Step::Send]);
    }

    #[test]
    fn a_write_is_cut_into_messages_and_fails_once_the_call_has_ended() {
        let (sender, mut receiver) = mpsc::channel(READ_AHEAD);
        let mut out = Chunks::new(sender);
        let data = vec![1; ARTIFACT_CHUNK_BYTES + 1];
        out.write_all(&data).unwrap();
        out.send();
        for length in [ARTIFACT_CHUNK_BYTES, 1] {
            let part = receiver.try_recv().unwrap().part;
            assert!(part == Some(Part::Data(vec![1; length])));
        }
        drop(receiver);
        assert!(out.write_all(&data).is_err() && out.has_ended);
    }
}
