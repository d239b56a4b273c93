//! A backup's call to the coordinator, for threads that block.

use crate::link::dial;
use crate::link::failure::LinkFailure;
use crate::orders::volumes::transfer::unless_stalled;
use crate::paths::Paths;
use crate::state::identity::{AgentIdentity, not_enrolled};
use crate::volumes::failure::{Failure, Limit, Result};
use crate::volumes::instant::Peers;
use quorate_proto::limits::ARTIFACT_CHUNK_BYTES;
use quorate_proto::packs::PackId;
use quorate_proto::sync::lock;
use quorate_proto::v1::agent_client::AgentClient;
use quorate_proto::v1::backup_answer::Answer;
use quorate_proto::v1::backup_part::Part;
use quorate_proto::v1::{
    BackupAnswer, BackupPart, BackupStage, Code, PackName, PackOffer, PackPiece, Problem,
    VolumeTree,
};
use quorate_volume::backup::Site;
use std::sync::Mutex;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

/// The pieces between the threads and the call.
const QUEUE: usize = 16;
/// How often a wait looks at its limit.
const POLL: Duration = Duration::from_millis(20);
/// The coordinator gives up on the location sooner.
const LOCATION_WAIT: Duration = Duration::from_secs(300);

pub struct Call {
    runtime: Handle,
    endpoint: String,
    /// Whoever sends a pack holds it, so that the pieces follow each other.
    parts: Mutex<Option<mpsc::Sender<BackupPart>>>,
    answers: Mutex<Streaming<BackupAnswer>>,
}

impl Call {
    pub async fn open(paths: &Paths, transfer: &str) -> std::result::Result<Call, Problem> {
        let identity = AgentIdentity::load(paths)?.ok_or_else(not_enrolled)?;
        let (endpoint, channel) = dial::side_channel(&identity)
            .await
            .map_err(|it| it.problem)?;
        let (sender, parts) = mpsc::channel(QUEUE);
        let part = Some(Part::Transfer(transfer.to_owned()));
        sender
            .send(BackupPart { part })
            .await
            .map_err(|_| ended())?;
        let mut client = AgentClient::new(channel);
        let answer = unless_stalled(client.send_backup(ReceiverStream::new(parts))).await?;
        let answers = answer.map_err(|it| LinkFailure::from_status(&endpoint, &it).problem)?;
        Ok(Call {
            runtime: Handle::current(),
            endpoint,
            parts: Mutex::new(Some(sender)),
            answers: Mutex::new(answers.into_inner()),
        })
    }

    /// Waits until it is this order's turn.
    pub fn offer(&self, limit: &Limit) -> Result<PackOffer> {
        self.await_answer(limit, |answer| match answer {
            Answer::Offer(offer) => Some(offer),
            Answer::Index(_) | Answer::Passed(_) => None,
        })
    }

    pub fn site(&self, volume: u32) -> impl Site {
        OfVolume { call: self, volume }
    }

    pub fn send_tree(&self, tree: VolumeTree) -> Result<()> {
        self.send([Part::Tree(tree)])
    }

    /// Returns when the coordinator has got everything.
    pub fn end(&self) -> Result<()> {
        lock(&self.parts).take();
        let limit = Limit::default().until(Instant::now() + LOCATION_WAIT);
        while self.next_answer(&limit)?.is_some() {}
        Ok(())
    }

    fn send(&self, parts: impl IntoIterator<Item = Part>) -> Result<()> {
        let sender = lock(&self.parts);
        let sender = sender.as_ref().ok_or_else(ended)?;
        for part in parts {
            let sending = unless_stalled(sender.send(BackupPart { part: Some(part) }));
            self.runtime.block_on(sending)?.map_err(|_| ended())?;
        }
        Ok(())
    }

    /// Passes over the answers for which the order has stopped waiting.
    fn await_answer<T>(&self, limit: &Limit, wanted: impl Fn(Answer) -> Option<T>) -> Result<T> {
        loop {
            let answer = self.next_answer(limit)?.ok_or_else(ended)?;
            if let Some(found) = answer.answer.and_then(&wanted) {
                return Ok(found);
            }
        }
    }

    /// An answer that has arrived counts even after the limit.
    fn next_answer(&self, limit: &Limit) -> Result<Option<BackupAnswer>> {
        let mut answers = lock(&self.answers);
        loop {
            match self
                .runtime
                .block_on(async { tokio::time::timeout(POLL, answers.message()).await })
            {
                Ok(answer) => {
                    return Ok(answer
                        .map_err(|it| LinkFailure::from_status(&self.endpoint, &it).problem)?);
                }
                Err(_) => limit.check()?,
            }
        }
    }
}

impl Peers for Call {
    fn reach(&self, stage: BackupStage) -> Result<()> {
        self.send([Part::Reached(stage.into())])
    }

    fn have_reached(&self, stage: BackupStage, limit: &Limit) -> Result<bool> {
        match self.await_answer(limit, |it| {
            (it == Answer::Passed(stage.into())).then_some(())
        }) {
            Err(Failure::Stopped) => Ok(false),
            passed => passed.map(|()| true),
        }
    }
}

struct OfVolume<'a> {
    call: &'a Call,
    volume: u32,
}

impl OfVolume<'_> {
    fn name(&self, PackId(pack): PackId) -> PackName {
        PackName {
            volume: self.volume,
            pack,
        }
    }
}

impl Site for OfVolume<'_> {
    fn index(&self, pack: PackId) -> Result<Vec<u8>> {
        self.call.send([Part::WantedIndex(self.name(pack))])?;
        let limit = Limit::default().until(Instant::now() + LOCATION_WAIT);
        self.call.await_answer(&limit, |answer| match answer {
            Answer::Index(index) => Some(index),
            Answer::Offer(_) | Answer::Passed(_) => None,
        })
    }

    fn send(&self, pack: PackId, content: &[u8], index: Vec<u8>) -> Result<()> {
        let name = Some(self.name(pack));
        let piece = |data: &[u8], index| {
            Part::Piece(PackPiece {
                name,
                data: data.to_vec(),
                index,
            })
        };
        let pieces = content
            .chunks(ARTIFACT_CHUNK_BYTES)
            .map(|it| piece(it, Vec::new()));
        self.call.send(pieces.chain([piece(&[], index)]))
    }
}

fn ended() -> Problem {
    Problem::new(
        Code::MissingTransfer,
        "the coordinator no longer takes this backup",
    )
    .next("try again")
}
