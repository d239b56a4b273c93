//! Streams a volume to or from the coordinator. A thread packs or unpacks it, and exchanges chunks with the call.

use super::{beside, on_thread, open_source, source_path};
use crate::context::{Context, Done, Outcome, malformed};
use crate::link::dial;
use crate::link::failure::LinkFailure;
use crate::orders::snapshot::send::upload;
use crate::paths::Paths;
use crate::state::identity::{AgentIdentity, not_enrolled};
use crate::volumes::archive::{Decompressed, Target, compressing, pack, unpack};
use crate::volumes::directories::{Directory, Draft};
use crate::volumes::failure::{self, Limit};
use crate::volumes::room::Room;
use crate::volumes::usage;
use quorate_proto::limits::ARTIFACT_CHUNK_BYTES;
use quorate_proto::v1::agent_client::AgentClient;
use quorate_proto::v1::{
    Code, Problem, ReceiveVolume, ReceiveVolumeRequest, Resumption, SendVolume, VolumeDirectory,
};
use std::io::{self, BufRead, BufWriter, Cursor, Read, Write};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::{Stream, StreamExt};

/// How long the disk or the other end may make no progress. That may be an object store that retries an upload.
const STALL: Duration = Duration::from_secs(300);
/// The chunks between the thread and the call.
const QUEUE: usize = 8;
/// The disk writes meanwhile, so this also leaves little for the last sync.
const CHECKPOINT_EVERY: Duration = Duration::from_secs(2);
const RECEIVE: &str = "receive a volume";

pub async fn send(context: &Context, order: &SendVolume) -> Done {
    let path = source_path(&context.paths, &order.path)?;
    upload(&context.paths, &order.transfer, async |chunks| {
        let (sender, mut packed) = mpsc::channel(QUEUE);
        let packing = on_thread(move |_| {
            let mut out = compressing(BufWriter::with_capacity(
                ARTIFACT_CHUNK_BYTES,
                ChunkWriter(sender),
            ))?;
            pack(&open_source(&path)?, &mut out)?;
            failure::Result::Ok(out.finish()?.flush()?)
        });
        while let Some(chunk) = unless_stalled(packed.recv()).await? {
            if !unless_stalled(chunks.send(chunk)).await? {
                return Ok(());
            }
        }
        packing
            .await
            .map_err(|failure| failure.explain("read a volume", &order.path))
    })
    .await?;
    Ok(Outcome::done())
}

pub async fn receive(context: &Context, order: &ReceiveVolume) -> Done {
    let wanted = order.directory.as_ref();
    let wanted = wanted.ok_or_else(|| malformed("the order names no directory"))?;
    if order.resumption.is_some_and(|it| it.only_asks) {
        let (directory, asked) = (Directory::at(&context.paths, &wanted.path)?, wanted.clone());
        let progress = on_thread(move |_| directory.progress(&asked)).await;
        let progress = progress.map_err(|failure| failure.explain(RECEIVE, &wanted.path))?;
        return Ok(Outcome::with(|result| result.imported = Some(progress)));
    }
    let request = ReceiveVolumeRequest {
        transfer: order.transfer.clone(),
        order: match order.transfer.is_empty() {
            true => context.order.id.clone(),
            false => String::new(),
        },
    };
    fill(
        &context.paths,
        wanted,
        order.resumption,
        download(&context.paths, request),
    )
    .await?;
    Ok(Outcome::done())
}

async fn download(
    paths: &Paths,
    request: ReceiveVolumeRequest,
) -> Result<impl Stream<Item = Result<Vec<u8>, Problem>> + Unpin + use<>, Problem> {
    let identity = AgentIdentity::load(paths)?.ok_or_else(not_enrolled)?;
    let (endpoint, channel) = dial::side_channel(&identity)
        .await
        .map_err(|failure| failure.problem)?;
    let failed = move |status| LinkFailure::from_status(&endpoint, &status).problem;
    let answer = AgentClient::new(channel).receive_volume(request).await;
    let chunks = answer.map_err(&failed)?.into_inner();
    Ok(chunks.map(move |it| it.map(|it| it.data).map_err(&failed)))
}

/// `download` starts only if the directory is not whole and there is room for it.
pub(super) async fn fill<S: Stream<Item = Result<Vec<u8>, Problem>> + Unpin>(
    paths: &Paths,
    wanted: &VolumeDirectory,
    resumption: Option<Resumption>,
    download: impl Future<Output = Result<S, Problem>>,
) -> Result<(), Problem> {
    let explain = |failure: failure::Failure| failure.explain(RECEIVE, &wanted.path);
    let directory = Directory::at(paths, &wanted.path)?;
    let record = wanted.clone();
    let paths = paths.clone();
    let skip_bytes = resumption.map(|it| it.skip_bytes);
    let begun =
        on_thread(move |_| begin(&paths, &directory, &record, skip_bytes.unwrap_or(0))).await;
    let Some((draft, room)) = begun.map_err(explain)? else {
        return Ok(());
    };
    let (sender, received) = mpsc::channel(QUEUE);
    let unpacking =
        on_thread(move |limit| unpack_and_publish(received, draft, &room, skip_bytes, limit));
    let mut chunks = unless_stalled(download).await??;
    while let Some(chunk) = unless_stalled(chunks.next())
        .await
        .unwrap_or_else(|it| Some(Err(it)))
    {
        if let Err(problem) = &chunk {
            let problem = broken(problem).at(&wanted.path);
            // The thread removes what it has written, or records how far it has got.
            drop(sender);
            let _ = unless_stalled(unpacking).await;
            return Err(problem);
        }
        if unless_stalled(sender.send(chunk.ok())).await?.is_err() {
            return unpacking.await.map_err(explain);
        }
    }
    // If this fails, the thread has a problem to report.
    let _ = unless_stalled(sender.send(None)).await?;
    unpacking.await.map_err(explain)
}

fn begin(
    paths: &Paths,
    directory: &Directory,
    wanted: &VolumeDirectory,
    skip_bytes: u64,
) -> failure::Result<Option<(Draft, Room)>> {
    directory.discard_other_imports(paths)?;
    let draft = match skip_bytes {
        0 => directory.begin(wanted)?,
        bytes => Some(directory.resume(bytes)?),
    };
    let Some(draft) = draft else {
        return Ok(None);
    };
    let room = Room::of(paths, &draft.folder)?;
    let written = match skip_bytes {
        0 => 0,
        _ => usage::of(&draft.folder, &Limit::default())?,
    };
    room.require(
        wanted
            .used_bytes
            .unwrap_or_default()
            .saturating_sub(written),
    )?;
    Ok(Some((draft, room)))
}

/// With `skip_bytes`, an archive that is cut off leaves a draft with which another order can continue.
fn unpack_and_publish(
    chunks: mpsc::Receiver<Option<Vec<u8>>>,
    draft: Draft,
    room: &Room,
    skip_bytes: Option<u64>,
    limit: &Limit,
) -> failure::Result<()> {
    let mut input = Decompressed::new(ChunkReader {
        chunks,
        present: Cursor::default(),
        has_ended: false,
    })?;
    let spend = |bytes| room.spend(bytes);
    let target = Target {
        skip_bytes: skip_bytes.filter(|it| *it > 0),
        ..Target::new(&draft.folder, &spend)
    };
    let checkpoint = || match skip_bytes {
        Some(skipped) => draft.checkpoint(skipped.max(target.done_bytes.load(Ordering::Acquire))),
        None => draft.sync(),
    };
    // Only the first sync after a failed write reports that, so a draft whose checkpoint has failed is not kept.
    let unpacked = beside(CHECKPOINT_EVERY, checkpoint, || unpack(&mut input, &target))?;
    let is_cut_off = input.has_ended();
    // The call ends now, and not after the draft is removed.
    drop(input);
    if let Err(failure) = unpacked {
        if is_cut_off && skip_bytes.is_some() && checkpoint().is_ok() {
            draft.keep();
        }
        return Err(failure);
    }
    draft.sync()?;
    limit.check()?;
    draft.publish()
}

pub(super) async fn unless_stalled<T>(step: impl Future<Output = T>) -> Result<T, Problem> {
    tokio::time::timeout(STALL, step).await.map_err(|_| {
        let what = format!(
            "the transfer of the volume has made no progress for {} s",
            STALL.as_secs()
        );
        Problem::new(Code::TimeoutTransfer, what)
            .because("the node's disk, the network or the other end of the transfer is hung")
            .next("try again")
    })
}

fn broken(cause: &Problem) -> Problem {
    Problem::new(
        Code::VolumeDamaged,
        "the archive of the volume has not arrived whole",
    )
    .because(cause.to_string())
    .next("try again")
}

struct ChunkWriter(mpsc::Sender<Vec<u8>>);

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = &bytes[..bytes.len().min(ARTIFACT_CHUNK_BYTES)];
        let sent = self.0.blocking_send(chunk.to_vec());
        sent.map(|()| chunk.len())
            .map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// `None` is the clean end of the stream. A channel that closes without it is an error.
struct ChunkReader {
    chunks: mpsc::Receiver<Option<Vec<u8>>>,
    present: Cursor<Vec<u8>>,
    has_ended: bool,
}

impl Read for ChunkReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while !self.has_ended && self.present.fill_buf()?.is_empty() {
            let chunk = self
                .chunks
                .blocking_recv()
                .ok_or(io::ErrorKind::BrokenPipe)?;
            self.has_ended = chunk.is_none();
            self.present = Cursor::new(chunk.unwrap_or_default());
        }
        self.present.read(buffer)
    }
}
