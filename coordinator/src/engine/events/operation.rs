//! The event stream of each running operation. Each watcher's task sends what has changed since its last event.

use crate::engine::mutex::lock;
use quorate_planner::model::NodeName;
use quorate_planner::progress::Progress;
use quorate_proto::v1::{NodeProgress, OperationEvent, OperationInfo, Problem};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::sync::{broadcast, mpsc, watch};

/// Lines of the log that a watcher may be behind before it skips some.
const LINES: usize = 1_024;

pub type Nodes = BTreeMap<NodeName, Progress>;

#[derive(Clone, Debug, Default)]
pub struct State {
    /// None: nothing has been told of it in this run.
    pub operation: Option<OperationInfo>,
    pub nodes: Arc<Nodes>,
}

#[derive(Clone, Debug)]
pub struct Line {
    pub node: String,
    pub text: String,
}

/// By the operations' ids: those under way.
#[derive(Default)]
pub struct OperationEvents(Mutex<BTreeMap<String, Channel>>);

struct Channel {
    state: watch::Sender<State>,
    lines: broadcast::Sender<Line>,
}

/// One watcher's ends.
pub struct Watch {
    state: watch::Receiver<State>,
    lines: broadcast::Receiver<Line>,
    /// What it was told last.
    told: State,
    /// Whether it wants all nodes in each event, as older command lines do.
    whole: bool,
}

impl Channel {
    fn new() -> Self {
        Channel {
            state: watch::Sender::default(),
            lines: broadcast::Sender::new(LINES),
        }
    }
}

impl OperationEvents {
    pub fn watch(&self, operation: &str, whole: bool) -> Watch {
        let mut all = lock(&self.0);
        let channel = all.entry(operation.to_owned()).or_insert_with(Channel::new);
        Watch {
            state: channel.state.subscribe(),
            lines: channel.lines.subscribe(),
            told: State::default(),
            whole,
        }
    }

    pub fn state(&self, operation: &OperationInfo, nodes: Arc<Nodes>) {
        let mut all = lock(&self.0);
        let channel = all.entry(operation.id.clone()).or_insert_with(Channel::new);
        channel.state.send_replace(State {
            operation: Some(operation.clone()),
            nodes,
        });
    }

    pub fn line(&self, operation: &str, node: &str, text: String) {
        if let Some(channel) = lock(&self.0).get(operation) {
            // Without a watcher nobody misses it.
            let _ = channel.lines.send(Line {
                node: node.to_owned(),
                text,
            });
        }
    }

    /// It has ended: watchers' streams end once they have read what is there.
    pub fn end(&self, operation: &str) {
        lock(&self.0).remove(operation);
    }

    pub fn count(&self) -> usize {
        let all = lock(&self.0);
        all.values().map(|it| it.state.receiver_count()).sum()
    }
}

impl Watch {
    /// Until the operation has ended or nobody reads any more. `first` is how the record has it.
    pub async fn stream_to(
        mut self,
        first: OperationInfo,
        to: mpsc::Sender<Result<OperationEvent, Problem>>,
    ) {
        let mut next = Some(self.changes(Some(first)));
        while let Some(event) = next {
            if to.send(Ok(event)).await.is_err() {
                return;
            }
            next = tokio::select! {
                next = self.next() => next,
                () = to.closed() => return,
            };
        }
    }

    async fn next(&mut self) -> Option<OperationEvent> {
        loop {
            // What was said before the end comes before it.
            let line = tokio::select! {
                biased;
                line = self.lines.recv() => line,
                changed = self.state.changed() => return changed.ok().map(|()| self.changes(None)),
            };
            match line {
                Ok(line) => {
                    return Some(OperationEvent {
                        operation: self.told.operation.clone(),
                        line: line.text,
                        line_node: line.node,
                        ..OperationEvent::default()
                    });
                }
                Err(broadcast::error::RecvError::Lagged(_)) => {}
                Err(broadcast::error::RecvError::Closed) => {
                    let changed = self.state.changed().await;
                    return changed.ok().map(|()| self.changes(None));
                }
            }
        }
    }

    /// The nodes that are not as this watcher was told last. `operation` is how the record has it, which hears of the end first.
    fn changes(&mut self, operation: Option<OperationInfo>) -> OperationEvent {
        let state = self.state.borrow_and_update().clone();
        let told = std::mem::replace(&mut self.told, state);
        if operation.as_ref().is_some_and(is_over) || self.told.operation.is_none() {
            self.told.operation = operation;
        }
        let is_new = |(name, progress): &(&NodeName, &Progress)| {
            self.whole || told.nodes.get(*name) != Some(*progress)
        };
        let new = self.told.nodes.iter().filter(is_new);
        OperationEvent {
            operation: self.told.operation.clone(),
            nodes: new.map(|(name, progress)| wire(name, progress)).collect(),
            ..OperationEvent::default()
        }
    }
}

fn is_over(operation: &OperationInfo) -> bool {
    operation.finished_unix_ms != 0
}

fn wire(name: &NodeName, progress: &Progress) -> NodeProgress {
    NodeProgress {
        node: name.0.clone(),
        phase: progress.phase.word().to_owned(),
        detail: progress.detail.clone(),
        problem: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_planner::model::Phase;

    fn nodes(count: usize, joins: &[usize]) -> Arc<Nodes> {
        let one = |n: usize| {
            let phase = match joins.contains(&n) {
                true => Phase::Join,
                false => Phase::Waiting,
            };
            let progress = Progress {
                phase,
                detail: String::new(),
                may_pass: true,
                idle: false,
            };
            (NodeName(format!("w{n:05}")), progress)
        };
        Arc::new((0..count).map(one).collect())
    }

    fn info(state: &str) -> OperationInfo {
        OperationInfo {
            id: "o".into(),
            state: state.into(),
            ..OperationInfo::default()
        }
    }

    /// However many nodes there are, and whoever else watches.
    #[tokio::test]
    async fn one_nodes_step_is_one_node_to_tell() {
        let watched = OperationEvents::default();
        watched.state(&info("running"), nodes(10_000, &[]));
        let (to, mut told) = mpsc::channel(1);
        let task = tokio::spawn(watched.watch("o", false).stream_to(info("running"), to));
        let first = told.recv().await.unwrap().unwrap();
        assert_eq!(first.nodes.len(), 10_000, "who comes later is told all");
        watched.state(&info("running"), nodes(10_000, &[7]));
        let next = told.recv().await.unwrap().unwrap();
        let names: Vec<_> = next.nodes.iter().map(|it| it.node.as_str()).collect();
        assert_eq!(names, ["w00007"]);
        watched.line("o", "w1", "joins".to_owned());
        watched.state(&info("done"), nodes(10_000, &[7, 8]));
        watched.end("o");
        let said = told.recv().await.unwrap().unwrap();
        assert_eq!((said.line.as_str(), said.nodes.len()), ("joins", 0));
        let last = told.recv().await.unwrap().unwrap();
        assert_eq!(last.operation.unwrap().state, "done");
        assert_eq!(last.nodes.len(), 1);
        assert!(told.recv().await.is_none());
        task.await.unwrap();
    }

    /// It shows what an event has, and nothing else.
    #[tokio::test]
    async fn an_older_command_line_is_told_all_each_time() {
        let watched = OperationEvents::default();
        watched.state(&info("running"), nodes(50, &[]));
        let (to, mut told) = mpsc::channel(1);
        tokio::spawn(watched.watch("o", true).stream_to(info("running"), to));
        for joins in [&[][..], &[7], &[7, 8]] {
            watched.state(&info("running"), nodes(50, joins));
            let event = told.recv().await.unwrap().unwrap();
            assert_eq!(event.nodes.len(), 50);
        }
    }

    /// Its record is written before watchers are told.
    #[tokio::test]
    async fn an_end_that_only_the_record_has_is_told() {
        let watched = OperationEvents::default();
        watched.state(&info("running"), nodes(1, &[]));
        let ended = OperationInfo {
            finished_unix_ms: 1,
            ..info("done")
        };
        let (to, mut told) = mpsc::channel(1);
        let watch = watched.watch("o", false);
        watched.end("o");
        watch.stream_to(ended.clone(), to).await;
        let event = told.recv().await.unwrap().unwrap();
        assert_eq!(event.operation, Some(ended));
    }

    #[tokio::test]
    async fn who_does_not_read_is_told_the_sum_of_it() {
        let watched = OperationEvents::default();
        let (to, mut told) = mpsc::channel(1);
        let task = tokio::spawn(watched.watch("o", false).stream_to(info("running"), to));
        for n in 0..2 * LINES {
            watched.state(&info("running"), nodes(50, &[n % 50]));
            watched.line("o", "w1", "x".to_owned());
            tokio::task::yield_now().await;
        }
        watched.state(&info("done"), nodes(50, &[]));
        watched.end("o");
        let mut events = 0;
        let mut mirror = BTreeMap::new();
        while let Some(event) = told.recv().await {
            events += 1;
            let nodes = event.unwrap().nodes.into_iter();
            mirror.extend(nodes.map(|it| (it.node, it.phase)));
        }
        assert!(events <= LINES + 8, "{events} events were kept for it");
        assert_eq!(mirror.len(), 50);
        assert!(mirror.values().all(|phase| phase == "waiting"));
        assert_eq!(watched.count(), 0);
        task.await.unwrap();
    }
}
