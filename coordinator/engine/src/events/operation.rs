//! The event stream of each running operation. Each watcher's task sends what has changed since its last event.

use super::activities::Activities;
use quorate_planner::model::{NodeName, Phase};
use quorate_planner::progress::Progress;
use quorate_proto::sync::lock;
use quorate_proto::v1::{Activity, NodeProgress, OperationEvent, OperationInfo, Problem};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use tokio::sync::{broadcast, mpsc, watch};

/// How many log lines a watcher may lag before it skips some.
const LINES: usize = 1_024;
const WARNINGS: usize = 50;

pub type Nodes = BTreeMap<NodeName, Progress>;

#[derive(Clone, Debug, Default)]
pub struct State {
    /// `None` until this process has published the operation's state.
    pub operation: Option<OperationInfo>,
    pub nodes: Arc<Nodes>,
    pub activities: Arc<Activities>,
}

impl State {
    /// A ready node may import images in the background, which is no part of the operation.
    fn of(&self, name: &NodeName) -> Option<(&Progress, Option<&Activity>)> {
        let progress = self.nodes.get(name)?;
        let activity = self.activities.get(name);
        Some((
            progress,
            activity.filter(|_| progress.phase != Phase::Ready),
        ))
    }
}

#[derive(Clone, Debug)]
pub struct Line {
    pub node: String,
    pub text: String,
}

/// The channels of the running operations, by operation ID.
#[derive(Default)]
pub struct OperationEvents {
    channels: Mutex<BTreeMap<String, Channel>>,
    /// The latest ones, each with its operation's ID. They outlast the operation.
    warnings: Mutex<VecDeque<(String, String)>>,
}

struct Channel {
    state: watch::Sender<State>,
    lines: broadcast::Sender<Line>,
}

/// One watcher's receivers.
pub struct Watch {
    state: watch::Receiver<State>,
    lines: broadcast::Receiver<Line>,
    /// The state that was last sent.
    reported: State,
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
    pub fn watch(&self, operation: &str) -> Watch {
        let mut all = lock(&self.channels);
        let channel = all.entry(operation.to_owned()).or_insert_with(Channel::new);
        Watch {
            state: channel.state.subscribe(),
            lines: channel.lines.subscribe(),
            reported: State::default(),
        }
    }

    pub fn state(&self, operation: &OperationInfo, nodes: Arc<Nodes>) {
        self.state_with(operation, nodes, Activities::new());
    }

    pub fn state_with(&self, operation: &OperationInfo, nodes: Arc<Nodes>, activities: Activities) {
        let mut all = lock(&self.channels);
        let channel = all.entry(operation.id.clone()).or_insert_with(Channel::new);
        channel.state.send_replace(State {
            operation: Some(operation.clone()),
            nodes,
            activities: Arc::new(activities),
        });
    }

    pub fn line(&self, operation: &str, node: &str, text: String) {
        if let Some(channel) = lock(&self.channels).get(operation) {
            // Sending fails only if there is no watcher.
            let _ = channel.lines.send(Line {
                node: node.to_owned(),
                text,
            });
        }
    }

    /// Keeps a warning for those who poll instead of watching.
    pub fn remember_warning(&self, operation: &str, text: &str) {
        let mut warnings = lock(&self.warnings);
        let warning = (operation.to_owned(), text.to_owned());
        if !warnings.contains(&warning) {
            warnings.push_back(warning);
        }
        if warnings.len() > WARNINGS {
            warnings.pop_front();
        }
    }

    pub fn warnings(&self, operation: &str) -> Vec<String> {
        let warnings = lock(&self.warnings);
        let own = warnings.iter().filter(|(id, _)| id == operation);
        own.map(|(_, text)| text.clone()).collect()
    }

    /// What each node is doing. Empty unless the operation runs.
    pub fn nodes(&self, operation: &str) -> Vec<NodeProgress> {
        let channels = lock(&self.channels);
        let state = channels
            .get(operation)
            .map(|channel| channel.state.borrow().clone());
        let state = state.unwrap_or_default();
        let names = state.nodes.keys();
        names
            .filter_map(|name| Some(wire(name, state.of(name)?)))
            .collect()
    }

    /// Closes the operation's channel. Each stream ends after its remaining events.
    pub fn end(&self, operation: &str) {
        lock(&self.channels).remove(operation);
    }

    pub fn count(&self) -> usize {
        let all = lock(&self.channels);
        all.values().map(|it| it.state.receiver_count()).sum()
    }
}

impl Watch {
    /// Streams events until the operation ends or the receiver is dropped. `first` comes from the stored record.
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
            // Log lines are sent before the final state.
            let line = tokio::select! {
                biased;
                line = self.lines.recv() => line,
                changed = self.state.changed() => return changed.ok().map(|()| self.changes(None)),
            };
            match line {
                Ok(line) => {
                    return Some(OperationEvent {
                        operation: self.reported.operation.clone(),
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

    /// An event with the nodes that changed since the last one. `operation` comes from the stored record, which shows the end first.
    fn changes(&mut self, operation: Option<OperationInfo>) -> OperationEvent {
        let state = self.state.borrow_and_update().clone();
        let reported = std::mem::replace(&mut self.reported, state);
        if operation.as_ref().is_some_and(is_finished) || self.reported.operation.is_none() {
            self.reported.operation = operation;
        }
        let if_new = |name| {
            let now = self.reported.of(name)?;
            (reported.of(name) != Some(now)).then(|| wire(name, now))
        };
        OperationEvent {
            operation: self.reported.operation.clone(),
            nodes: self.reported.nodes.keys().filter_map(if_new).collect(),
            ..OperationEvent::default()
        }
    }
}

fn is_finished(operation: &OperationInfo) -> bool {
    operation.finished_unix_ms != 0
}

fn wire(name: &NodeName, (progress, activity): (&Progress, Option<&Activity>)) -> NodeProgress {
    NodeProgress {
        node: name.0.clone(),
        phase: progress.phase.as_str().to_owned(),
        detail: progress.detail.clone(),
        reason: progress.reason.map(|it| it.to_string()).unwrap_or_default(),
        problem: None,
        activity: activity.cloned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(count: usize, joins: &[usize]) -> Arc<Nodes> {
        let one = |n: usize| {
            let phase = match joins.contains(&n) {
                true => Phase::Join,
                false => Phase::Waiting,
            };
            let progress = Progress::new(phase, "");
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

    #[tokio::test]
    async fn an_event_contains_only_the_changed_node() {
        let publisher = OperationEvents::default();
        publisher.state(&info("running"), nodes(10_000, &[]));
        let (to, mut reported) = mpsc::channel(1);
        let task = tokio::spawn(publisher.watch("o").stream_to(info("running"), to));
        let first = reported.recv().await.unwrap().unwrap();
        assert_eq!(first.nodes.len(), 10_000, "a late watcher gets all nodes");
        publisher.state(&info("running"), nodes(10_000, &[7]));
        let next = reported.recv().await.unwrap().unwrap();
        let names: Vec<_> = next.nodes.iter().map(|it| it.node.as_str()).collect();
        assert_eq!(names, ["w00007"]);
        publisher.line("o", "w1", "joins".to_owned());
        publisher.state(&info("done"), nodes(10_000, &[7, 8]));
        publisher.end("o");
        let logged = reported.recv().await.unwrap().unwrap();
        assert_eq!((logged.line.as_str(), logged.nodes.len()), ("joins", 0));
        let last = reported.recv().await.unwrap().unwrap();
        assert_eq!(last.operation.unwrap().state, "done");
        assert_eq!(last.nodes.len(), 1);
        assert!(reported.recv().await.is_none());
        task.await.unwrap();
    }

    /// The record is written before watchers are notified.
    #[tokio::test]
    async fn an_end_that_is_only_in_the_record_is_reported() {
        let publisher = OperationEvents::default();
        publisher.state(&info("running"), nodes(1, &[]));
        let ended = OperationInfo {
            finished_unix_ms: 1,
            ..info("done")
        };
        let (to, mut reported) = mpsc::channel(1);
        let watch = publisher.watch("o");
        publisher.end("o");
        watch.stream_to(ended.clone(), to).await;
        let event = reported.recv().await.unwrap().unwrap();
        assert_eq!(event.operation, Some(ended));
    }

    #[tokio::test]
    async fn a_slow_watcher_gets_merged_events() {
        let publisher = OperationEvents::default();
        let (to, mut reported) = mpsc::channel(1);
        let task = tokio::spawn(publisher.watch("o").stream_to(info("running"), to));
        for n in 0..2 * LINES {
            publisher.state(&info("running"), nodes(50, &[n % 50]));
            publisher.line("o", "w1", "x".to_owned());
            tokio::task::yield_now().await;
        }
        publisher.state(&info("done"), nodes(50, &[]));
        publisher.end("o");
        let mut events = 0;
        let mut mirror = BTreeMap::new();
        while let Some(event) = reported.recv().await {
            events += 1;
            let nodes = event.unwrap().nodes.into_iter();
            mirror.extend(nodes.map(|it| (it.node, it.phase)));
        }
        assert!(events <= LINES + 8, "{events} events were kept for it");
        assert_eq!(mirror.len(), 50);
        assert!(mirror.values().all(|phase| phase == "waiting"));
        assert_eq!(publisher.count(), 0);
        task.await.unwrap();
    }
}
