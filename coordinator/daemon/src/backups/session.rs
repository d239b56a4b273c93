//! Backs up the volumes of one application. Each group has an order and a thread, which encrypts and stores the packs that its node sends.

use super::meeting::{Meeting, Seat};
use super::target::Target;
use crate::transfers::BackupCall;
use quorate_planner::backups::Group;
use quorate_planner::history::{Consistency, Content, Data};
use quorate_planner::model::{NodeName, Reading};
use quorate_proto::packs::{PackId, PackIds};
use quorate_proto::v1::backup_answer::Answer;
use quorate_proto::v1::backup_part::Part;
use quorate_proto::v1::{
    self, BackupAnswer, BackupStage, Code, Copied, PackName, PackOffer, PackPiece, Problem,
    VolumeTree,
};
use quorate_setup::backup::archive;
use quorate_setup::backup::shelf::Shelf;
use quorate_volume::format::MAX_PACK_BYTES;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread::{Scope, ScopedJoinHandle};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_util::task::AbortOnDropHandle;

/// The packs that are in memory at a time.
const MAX_UPLOADS: usize = 4;
/// So many orders read their volumes for the first time at once, and one on each node.
const MAX_READERS: usize = 4;
/// An order whose call has ended gets this long to save its cache, and to say why it has failed.
const LAST_WORDS: Duration = Duration::from_secs(20);

pub struct Session<'a> {
    target: &'a Arc<Target>,
    runtime: &'a Handle,
    secret: &'a [u8],
    /// The ID of the data that is of the common instant.
    id: String,
    meeting: Meeting,
    uploads: Semaphore,
    readers: Semaphore,
    nodes: BTreeMap<&'a NodeName, Semaphore>,
}

impl<'a> Session<'a> {
    pub fn new(
        target: &'a Arc<Target>,
        runtime: &'a Handle,
        secret: &'a [u8],
        groups: &[&'a Group],
    ) -> Self {
        Session {
            target,
            runtime,
            secret,
            id: target.sources.engine.shared.new_id().to_string(),
            meeting: Meeting::of(groups.len()),
            uploads: Semaphore::new(MAX_UPLOADS),
            readers: Semaphore::new(MAX_READERS),
            nodes: groups
                .iter()
                .map(|group| (&group.node, Semaphore::new(1)))
                .collect(),
        }
    }

    /// Each group has a shelf for each of its claims.
    pub fn run(
        &self,
        groups: &[&Group],
        shelves: &[Vec<Shelf>],
    ) -> Vec<Result<Vec<Data>, Problem>> {
        std::thread::scope(|scope| {
            let members = groups.iter().zip(shelves).enumerate();
            let start = |(number, (group, shelves)): (usize, (_, _))| {
                let (group, shelves): (&&Group, &Vec<Shelf>) = (group, shelves);
                scope.spawn(move || self.back_up(self.meeting.seat(number), group, shelves))
            };
            Vec::from_iter(members.map(start))
                .into_iter()
                .map(join)
                .collect()
        })
    }

    fn wait<T>(&self, work: impl Future<Output = Result<T, Problem>>) -> Result<T, Problem> {
        self.runtime.block_on(self.target.unless_stopped(work))
    }

    fn permit<'b>(&self, of: &'b Semaphore) -> Result<SemaphorePermit<'b>, Problem> {
        self.wait(async { of.acquire().await.map_err(Problem::internal) })
    }

    fn back_up(&self, seat: Seat, group: &Group, shelves: &[Shelf]) -> Result<Vec<Data>, Problem> {
        let turn = [
            self.permit(&self.nodes[&group.node])?,
            self.permit(&self.readers)?,
        ];
        let (transfer, call) = self.target.sources.transfers.expect_backup(&group.node.0);
        let mut order = self.order(group, transfer.id.clone());
        let call = self.wait(async {
            tokio::select! {
                Ok(call) = call => Ok(call),
                ended = order.result() => Err(ended.err().unwrap_or_else(cut_off)),
            }
        })?;
        let member = Member {
            session: self,
            seat,
            turn: Some(turn),
            shelves,
            call,
            trees: BTreeMap::new(),
            taken: self.target.now(),
            pack: None,
        };
        let received = member.receive(&mut order);
        let ended = self.wait(async {
            tokio::time::timeout(LAST_WORDS, order.result())
                .await
                .map_err(|_| cut_off())?
        });
        let (mut trees, taken) = match (received, &ended) {
            (Err(problem), Err(cause)) if problem.code == Code::MissingTransfer => {
                Err(cause.clone())
            }
            (received, _) => received,
        }?;
        let copied = ended?;
        let id = match copied.at_common_instant {
            true => self.id.clone(),
            false => self.target.sources.engine.shared.new_id().to_string(),
        };
        let data = |(volume, shelf): (u32, &Shelf)| {
            let tree = trees.remove(&volume).ok_or_else(cut_off)?;
            Ok(Data {
                id: id.clone(),
                content: Content::Tree(shelf.finish(&tree.root, pack_ids(&tree))?),
                taken,
                bytes: tree.bytes,
                sent_bytes: shelf.added_bytes(),
                consistency: consistency(copied.consistency()),
                paused_ms: copied.paused_ms,
                is_apart: !copied.at_common_instant,
                ..Data::default()
            })
        };
        (0..).zip(shelves).map(data).collect()
    }

    fn order(&self, group: &Group, transfer: String) -> Order {
        let (target, group) = (Arc::clone(self.target), group.clone());
        let running = self.runtime.spawn(async move {
            let record = target.record()?;
            target
                .sources
                .engine
                .send_backup(&record, &group, transfer)
                .await
        });
        Order {
            running: AbortOnDropHandle::new(running),
            ended: None,
        }
    }

    fn store(
        &self,
        shelf: &Shelf,
        id: PackId,
        content: &[u8],
        index: &[u8],
    ) -> Result<(), Problem> {
        let recipients = &self.target.settings.recipients;
        let bytes = shelf.store(
            id,
            &mut |to| archive::encrypt(recipients, to, |to| to.write_all(content)),
            index,
        )?;
        (self.target).report(|report| report.progress.get_or_insert_default().sent_bytes += bytes);
        Ok(())
    }
}

/// Dropping it cancels the order.
struct Order {
    running: AbortOnDropHandle<Result<Copied, Problem>>,
    ended: Option<Result<Copied, Problem>>,
}

impl Order {
    async fn result(&mut self) -> Result<Copied, Problem> {
        match &self.ended {
            Some(ended) => ended.clone(),
            None => {
                let ended = (&mut self.running).await.map_err(Problem::internal);
                self.ended.insert(ended.flatten()).clone()
            }
        }
    }
}

/// The coordinator's side of one order's call.
struct Member<'a> {
    session: &'a Session<'a>,
    seat: Seat<'a>,
    /// It is given up when the volumes have been read once.
    turn: Option<[SemaphorePermit<'a>; 2]>,
    shelves: &'a [Shelf<'a>],
    call: BackupCall,
    trees: BTreeMap<u32, VolumeTree>,
    /// When it reached its last stage.
    taken: Reading,
    /// The pack that is arriving.
    pack: Option<(Vec<u8>, SemaphorePermit<'a>)>,
}

type Upload<'a> = ScopedJoinHandle<'a, Result<(), Problem>>;

impl<'a> Member<'a> {
    /// Returns when the node has ended its call, and all that it has sent is stored.
    fn receive(
        mut self,
        order: &mut Order,
    ) -> Result<(BTreeMap<u32, VolumeTree>, Reading), Problem> {
        for shelf in self.shelves {
            self.answer(Answer::Offer(PackOffer {
                key: shelf.key(self.session.secret),
                packs: shelf.offer().into_iter().map(|id| id.0).collect(),
            }))?;
        }
        let received = std::thread::scope(|scope| {
            let mut uploads = Vec::new();
            while let Some(part) = self.next(order)? {
                uploads.extend(self.take(part, scope)?);
                uploads
                    .extract_if(.., |it| it.is_finished())
                    .try_for_each(join)?;
            }
            uploads.into_iter().try_for_each(join)
        });
        // The snapshot of the cluster needs the room more than the next attempt needs these packs.
        if received
            .as_ref()
            .is_err_and(|it| it.code == Code::BackupLocationFull)
        {
            self.shelves
                .iter()
                .for_each(|shelf| shelf.keep_only(PackIds::default()));
        }
        received.map(|()| (self.trees, self.taken))
    }

    /// An order that has ended ends the call, even if its node has gone silent.
    fn next(&mut self, order: &mut Order) -> Result<Option<Part>, Problem> {
        self.session.wait(async {
            tokio::select! {
                biased;
                part = self.call.parts.message() => Ok(part.map_err(|_| cut_off())?.and_then(|it| it.part)),
                _ = order.result() => Err(cut_off()),
            }
        })
    }

    fn take<'scope>(
        &mut self,
        part: Part,
        scope: &'scope Scope<'scope, '_>,
    ) -> Result<Option<Upload<'scope>>, Problem>
    where
        'a: 'scope,
    {
        match part {
            Part::Piece(piece) => return self.piece(piece, scope),
            Part::WantedIndex(PackName { volume, pack }) => {
                self.answer(Answer::Index(self.shelf(volume)?.index(PackId(pack))?))?;
            }
            Part::Reached(stage) => {
                let stage = BackupStage::try_from(stage).map_err(Problem::internal)?;
                if stage != BackupStage::Alone {
                    self.taken = self.session.target.now();
                }
                self.turn = None;
                self.seat.reach(stage, &self.call.answers);
            }
            Part::Tree(tree) if tree.root.is_empty() => {
                self.shelf(tree.volume)?.keep_only(pack_ids(&tree))
            }
            Part::Tree(tree) => {
                self.shelf(tree.volume)?;
                self.trees.insert(tree.volume, tree);
            }
            Part::Transfer(_) => {}
        }
        Ok(None)
    }

    fn piece<'scope>(
        &mut self,
        piece: PackPiece,
        scope: &'scope Scope<'scope, '_>,
    ) -> Result<Option<Upload<'scope>>, Problem>
    where
        'a: 'scope,
    {
        let session = self.session;
        let (mut content, permit) = match self.pack.take() {
            Some(begun) => begun,
            None => (Vec::new(), session.permit(&session.uploads)?),
        };
        if content.len() + piece.data.len() > MAX_PACK_BYTES {
            return Err(Problem::internal(
                "the node has sent a pack that is too large",
            ));
        }
        content.reserve_exact(MAX_PACK_BYTES - content.len());
        content.extend(piece.data);
        if piece.index.is_empty() {
            self.pack = Some((content, permit));
            return Ok(None);
        }
        let PackName { volume, pack } = piece.name.unwrap_or_default();
        let shelf = self.shelf(volume)?;
        Ok(Some(scope.spawn(move || {
            let _permit = permit;
            session.store(shelf, PackId(pack), &content, &piece.index)
        })))
    }

    fn shelf(&self, volume: u32) -> Result<&'a Shelf<'a>, Problem> {
        let shelf = self.shelves.get(volume as usize);
        shelf.ok_or_else(|| Problem::internal("the node has named a volume that its order lacks"))
    }

    fn answer(&self, answer: Answer) -> Result<(), Problem> {
        let sending = self.call.answers.send(Ok(BackupAnswer {
            answer: Some(answer),
        }));
        let sent = async {
            tokio::time::timeout(LAST_WORDS, sending)
                .await
                .ok()
                .and_then(Result::ok)
                .ok_or_else(cut_off)
        };
        self.session.wait(sent)
    }
}

fn join<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread
        .join()
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn pack_ids(tree: &VolumeTree) -> PackIds {
    tree.packs.iter().copied().map(PackId).collect()
}

fn cut_off() -> Problem {
    Problem::new(
        Code::MissingTransfer,
        "the node's connection has ended before its backup",
    )
    .because("its agent was killed, or the machine or its network has failed")
    .next("try again once `quorate node list` shows it as connected")
}

fn consistency(reported: v1::Consistency) -> Consistency {
    match reported {
        v1::Consistency::Unspecified => Consistency::Unknown,
        v1::Consistency::Idle => Consistency::Idle,
        v1::Consistency::Paused => Consistency::Paused,
        v1::Consistency::Command => Consistency::Command,
    }
}
