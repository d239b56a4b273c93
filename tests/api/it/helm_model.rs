//! Plays the same moves on the simulation's model of Helm and on real Helm 3 and 4, and compares the release after each.

mod real;

use crate::support::cluster::Cluster;
use crate::support::helm::EACH_HELM;
use anyhow::Result;
use quorate_model::helm::DeletePolicy::{HookFailed, HookSucceeded};
use quorate_model::helm::HookEvent::{
    PostInstall, PostUpgrade, PreInstall, PreRollback, PreUpgrade,
};
use quorate_model::helm::{
    Chart, Command, DeletePolicy, Hook, HookEvent, Hooks, JobPhase, Kind, Labels, Object, Pods,
    Progress, Release, Request, Status,
};
use quorate_proto::helm::Helm;
use real::RealRelease;
use std::collections::BTreeMap;

const HOOK_MS: u64 = 1_000;
/// Helm is killed while it waits for a hook that takes this long.
const HANGS_MS: u64 = u64::MAX;

/// A Helm command, or what the agent does between two.
enum Move {
    Helm(Request),
    Keep(&'static str),
    DeleteRevision(u64),
    LabelDeployed(u64),
}

#[derive(Debug, Default, PartialEq, Eq)]
enum Ending {
    #[default]
    Succeeded,
    Failed,
    Killed,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Outcome {
    ending: Ending,
    hooks_run: Vec<String>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Snapshot {
    history: BTreeMap<u64, (Status, Labels)>,
    /// The content of each.
    objects: BTreeMap<String, String>,
    jobs: BTreeMap<String, JobPhase>,
}

#[test]
fn the_model_of_helm_does_what_helm_does() -> Result<()> {
    let cluster = Cluster::start()?;
    let games = [failed_upgrades(), killed_upgrade(), failed_installations()];
    let paths = &cluster.paths;
    let programs = &cluster.programs;
    std::thread::scope(|scope| {
        let mut players = Vec::new();
        for (number, moves) in games.iter().enumerate() {
            for helm in EACH_HELM {
                let name = format!("game-{number}-{helm:?}").to_lowercase();
                players.push(scope.spawn(move || {
                    let real = RealRelease::new(paths, programs, helm, &name)?;
                    compare(&name, real, ModelRelease::new(helm), moves)
                }));
            }
        }
        players
            .into_iter()
            .try_for_each(|player| player.join().expect("the model has agreed"))
    })
}

fn compare(
    name: &str,
    mut real: RealRelease,
    mut model: ModelRelease,
    moves: &[Move],
) -> Result<()> {
    for (number, next) in moves.iter().enumerate() {
        assert_eq!(model.play(next), real.play(next)?, "{name}, move {number}");
        assert_eq!(model.snapshot(), real.snapshot()?, "{name}, move {number}");
    }
    Ok(())
}

/// Helm 3 cannot roll back to the claim that the failed revision has dropped, and Helm 4 can.
fn failed_upgrades() -> Vec<Move> {
    let migrate = hook("migrate", &[PreInstall, PreUpgrade], &[]);
    let first = chart("1", &["settings", "data"], &[migrate]);
    let convert = hook("convert", &[PreUpgrade], &[HookSucceeded]);
    let check = hook("check", &[PreUpgrade], &[HookSucceeded]);
    let reindex = hook("reindex", &[PostUpgrade], &[HookFailed]);
    vec![
        install(first.clone()),
        install(first.clone()),
        upgrade(chart("2", &[], &[check, failing(&convert)]), Hooks::Run),
        upgrade(chart("3", &[], &[convert]), Hooks::Run),
        Move::Keep("data"),
        upgrade(chart("4", &["extra"], &[failing(&reindex)]), Hooks::Run),
        rollback(1, Hooks::Run),
        Move::LabelDeployed(4),
        upgrade(first, Hooks::Skip),
    ]
}

fn killed_upgrade() -> Vec<Move> {
    let revert = hook("revert", &[PreRollback], &[]);
    let reindex = hook("reindex", &[PostUpgrade], &[]);
    let mut invalid = chart("4", &["extra"], &[]);
    invalid.objects.last_mut().expect("a Deployment").kind = Kind::Deployment(Pods::Invalid);
    vec![
        install(chart("1", &["settings"], &[failing(&revert)])),
        upgrade(chart("2", &["data"], &[hanging(&reindex)]), Hooks::Run),
        upgrade(chart("3", &[], &[]), Hooks::Run),
        rollback(1, Hooks::Run),
        Move::DeleteRevision(3),
        rollback(1, Hooks::Skip),
        upgrade(invalid, Hooks::Run),
        upgrade(chart("5", &[], &[reindex]), Hooks::Run),
    ]
}

fn failed_installations() -> Vec<Move> {
    let seed = hook("seed", &[PostInstall], &[]);
    let migrate = hook("migrate", &[PreUpgrade], &[HookSucceeded]);
    vec![
        install(chart("1", &["settings", "data"], &[hanging(&seed)])),
        Move::DeleteRevision(1),
        install(chart("2", &["extra", "data"], &[failing(&seed)])),
        upgrade(chart("3", &[], &[migrate]), Hooks::Run),
    ]
}

/// It has a Deployment, and these other objects. `data` is a claim.
fn chart(version: &str, others: &[&str], hooks: &[Hook]) -> Chart {
    let object = |name: &&str| Object {
        name: (*name).to_owned(),
        kind: match *name {
            "web" => Kind::Deployment(Pods::Serve),
            "data" => Kind::Claim,
            _ => Kind::ConfigMap,
        },
        content: version.to_owned(),
    };
    Chart {
        objects: others.iter().chain(&["web"]).map(object).collect(),
        hooks: hooks.to_vec(),
    }
}

fn hook(name: &str, events: &[HookEvent], delete_policies: &[DeletePolicy]) -> Hook {
    Hook {
        name: name.to_owned(),
        events: events.to_vec(),
        delete_policies: delete_policies.to_vec(),
        lasts_ms: HOOK_MS,
        fails: false,
    }
}

fn failing(hook: &Hook) -> Hook {
    Hook {
        fails: true,
        ..hook.clone()
    }
}

fn hanging(hook: &Hook) -> Hook {
    Hook {
        lasts_ms: HANGS_MS,
        ..hook.clone()
    }
}

fn labels(key: &str, chart: &Chart) -> Labels {
    Labels::from([(format!("test/{key}"), chart.objects[0].content.clone())])
}

fn install(chart: Chart) -> Move {
    let labels = labels("installed", &chart);
    Move::Helm(Request::Install { chart, labels })
}

fn upgrade(chart: Chart, hooks: Hooks) -> Move {
    Move::Helm(Request::Upgrade {
        labels: labels("upgraded", &chart),
        chart,
        hooks,
        history_max: 4,
    })
}

fn rollback(to: u64, hooks: Hooks) -> Move {
    Move::Helm(Request::Rollback { to, hooks })
}

struct ModelRelease {
    helm: Helm,
    release: Release,
    now_ms: u64,
}

impl ModelRelease {
    fn new(helm: Helm) -> Self {
        ModelRelease {
            helm,
            release: Release::default(),
            now_ms: 0,
        }
    }

    fn play(&mut self, next: &Move) -> Outcome {
        let history = &mut self.release.history;
        match next {
            Move::Helm(request) => return self.run(request.clone()),
            Move::Keep(name) => self.release.keep(name),
            Move::DeleteRevision(number) => drop(history.remove(number)),
            Move::LabelDeployed(number) => {
                history.get_mut(number).expect("a revision").status_label = Status::Deployed;
            }
        }
        Outcome::default()
    }

    fn run(&mut self, request: Request) -> Outcome {
        let earlier_jobs = self.release.jobs.len();
        let command = Command::start(self.helm, &self.release, request);
        let ending = command.map_or(Ending::Failed, |command| self.finish(command));
        let jobs = self.release.jobs[earlier_jobs..].iter();
        Outcome {
            ending,
            hooks_run: jobs.map(|job| job.hook.name.clone()).collect(),
        }
    }

    fn finish(&mut self, mut command: Command) -> Ending {
        loop {
            let progress = command.advance(&mut self.release, self.now_ms);
            let newest_job = self.release.jobs.last();
            let hangs = newest_job.is_some_and(|job| job.hook.lasts_ms == HANGS_MS);
            match progress {
                Ok(Progress::Working) => {}
                Ok(Progress::AwaitsHook) if hangs => return Ending::Killed,
                Ok(Progress::AwaitsHook) => self.now_ms += HOOK_MS,
                Ok(Progress::Done) => return Ending::Succeeded,
                Err(_) => return Ending::Failed,
            }
        }
    }

    fn snapshot(&self) -> Snapshot {
        let mut snapshot = Snapshot::default();
        for (number, revision) in &self.release.history {
            let labels = revision.labels.clone();
            snapshot
                .history
                .insert(*number, (revision.status_label, labels));
        }
        for (name, live) in &self.release.objects {
            snapshot
                .objects
                .insert(name.clone(), live.object.content.clone());
        }
        for job in self.release.jobs.iter().filter(|job| !job.is_deleted) {
            snapshot
                .jobs
                .insert(job.hook.name.clone(), job.phase(self.now_ms));
        }
        snapshot
    }
}
