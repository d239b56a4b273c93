//! Schedules for the restore points. The real sites, planner and catalog use one `location` in memory, and each `site` has a modelled
//! cluster with a clock of its own. People make mistakes beside the crashes, and `checks` holds the invariants. A schedule lasts weeks.

mod checks;
mod location;
mod site;

use crate::random::Random;
use anyhow::{Result, ensure};
use location::{Access, Location, Trouble};
use quorate_planner::history::choice::{self, Choice};
use quorate_planner::history::{HEARTBEAT_MS, Identity, Point, renewed};
use quorate_setup::backup::catalog::{Catalog, heartbeats};
use site::{Model, SimulatedSite};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
/// Once the faults are over, each step is this long, and has a backup.
const CALM_STEP_MS: u64 = 12 * HOUR;
const STEPS: usize = 120;
const MAX_SITES: usize = 6;
/// All sites have the same name, as the customers of one application do.
const NAME: &str = "wiki";
const CLAIMS: [&str; 3] = ["wiki/db", "wiki/files", "wiki/cache"];

type Counts = BTreeMap<&'static str, u64>;

/// What the cluster files of all sites say.
#[derive(Clone, Copy)]
struct Policy {
    keep_ms: u64,
    data_every_ms: u64,
    is_thinned: bool,
}

impl Policy {
    /// Only every fourth schedule thins, because that needs a long history, which each look at the location reads.
    fn of(seed: u64) -> Self {
        match seed.is_multiple_of(4) {
            true => Policy {
                keep_ms: 9 * DAY,
                data_every_ms: HOUR,
                is_thinned: true,
            },
            false => Policy {
                keep_ms: 2 * DAY,
                data_every_ms: CALM_STEP_MS,
                is_thinned: false,
            },
        }
    }
}

struct World {
    random: Random,
    location: Location,
    sites: Vec<SimulatedSite>,
    reached: Counts,
    trace: bool,
}

impl World {
    fn note(&mut self, what: &'static str, site: usize) {
        *self.reached.entry(what).or_default() += 1;
        if self.trace {
            let hours = self.location.now() as f64 / HOUR as f64;
            println!("{hours:.2} h, site {site}: {what}");
        }
    }

    fn add_site(&mut self, cluster_id: String, origin: Option<&Point>, is_rehearsal: bool) {
        let identity = Identity {
            cluster: NAME.to_owned(),
            site: format!("{:x}", self.sites.len()),
            origin: origin.map(|point| point.id.clone()),
            cluster_id,
            is_rehearsal,
        };
        let model = Model::new(identity, &self.location, self.random.next(), origin);
        self.sites.push(SimulatedSite::new(model));
    }

    /// A second installation on the same location. If the first one is off, it is a reinstallation.
    fn install(&mut self) {
        self.add_site(format!("cluster-{}", self.sites.len()), None, false);
    }

    /// Restores the newest point, or any other. Like the command line, it watches the heartbeats first.
    fn restore(&mut self, is_rehearsal: bool) {
        let reader = Access::reader(&self.location);
        let Ok(Catalog { history, .. }) = Catalog::read(&reader, Some(NAME)) else {
            return;
        };
        let point = match choice::of_site(&history, |_| true) {
            _ if self.random.chance(200) => self.random.pick_any(history.points()),
            Choice::One(point) => Some(point),
            Choice::Ask(points) => Some(*self.random.pick(&points)),
            Choice::None | Choice::Locked(_) => None,
        };
        let Some(point) = point else {
            return;
        };
        if !is_rehearsal {
            self.pass(HEARTBEAT_MS);
            let later = heartbeats(&Access::reader(&self.location), NAME).unwrap_or_default();
            if renewed(&point.cluster_id, &history.heartbeats, &later).is_some() {
                return self.note("a restore beside a running site is refused", 0);
            }
        }
        let what = match is_rehearsal {
            true => "a restore is rehearsed",
            false => "a site is restored",
        };
        self.note(what, self.sites.len());
        self.add_site(point.cluster_id.clone(), Some(point), is_rehearsal);
    }

    fn pass(&mut self, ms: u64) {
        self.location.pass(ms);
        for site in &mut self.sites {
            site.run(&self.location, ms);
        }
    }

    fn disturb(&mut self) {
        let at = self.random.between(0, self.sites.len() as u64 - 1) as usize;
        let has_room = self.sites.len() < MAX_SITES;
        let claim = *self.random.pick(&CLAIMS);
        let jump = *self.random.pick(&[HOUR, 2 * DAY, 400 * DAY]);
        let site = &mut self.sites[at];
        let what = match self.random.between(0, 24) {
            0 if has_room => return self.restore(true),
            1 | 2 if has_room => return self.restore(false),
            3 if has_room && self.random.chance(400) => {
                self.install();
                "another site is installed on the location"
            }
            4 if self.location.trouble() == Trouble::None => {
                self.location.fill(self.random.between(0, 3_000) as usize);
                "the location fills"
            }
            5 => {
                self.location.set(Trouble::Silent);
                "the location hangs"
            }
            6..=9 => {
                self.location.set(Trouble::None);
                "the location works"
            }
            10 | 11 if !site.is_running() => {
                site.start();
                site.forget_pruned_points(&self.location);
                "a site starts again"
            }
            _ if !site.is_running() => return,
            12 => {
                site.stop();
                "a site is lost, or is shut down"
            }
            13 | 14 => {
                site.crash_after(self.random.between(0, 5));
                "a coordinator crashes at a write"
            }
            15 => {
                site.jump(jump.cast_signed());
                "a clock jumps ahead"
            }
            16 => {
                site.jump(-jump.cast_signed());
                "a clock is set back"
            }
            17 | 18 => {
                site.model.delete(claim, self.location.now());
                "a claim is deleted"
            }
            19 => {
                site.model.delete(claim, self.location.now());
                site.model.create(claim);
                "a claim is deleted and created again"
            }
            20 => {
                site.model.create(claim);
                "a claim is created"
            }
            21 => {
                site.model.failing = site.model.failing.is_none().then_some(claim);
                "the copies of a claim start or cease to fail"
            }
            22 => {
                site.model.hides_claims = !site.model.hides_claims;
                "the claims become unknown or known"
            }
            23 => {
                site.request(&self.location);
                "a backup is requested"
            }
            _ => {
                site.model.revision += 1;
                "the cluster changes"
            }
        };
        self.note(what, at);
    }

    fn step(&mut self, ms: u64) {
        self.pass(ms);
        for reached in checks::check(&self.location, &self.sites) {
            *self.reached.entry(reached).or_default() += 1;
        }
    }
}

/// Returns the violations, and how often each thing has happened.
fn run(seed: u64, trace: bool) -> (Vec<String>, Counts) {
    let mut world = World {
        random: Random::new(seed),
        location: Location::new(Policy::of(seed)),
        sites: Vec::new(),
        reached: Counts::new(),
        trace,
    };
    world.install();
    for _ in 0..STEPS {
        let ms = *world
            .random
            .pick(&[MINUTE, 20 * MINUTE, 3 * HOUR, 9 * HOUR]);
        world.step(ms);
        if !world.location.violations().is_empty() {
            return (world.location.violations(), world.reached);
        }
        world.disturb();
    }
    world.location.set(Trouble::None);
    world.sites.iter_mut().for_each(SimulatedSite::heal);
    for _ in 0..2 * world.location.policy.keep_ms / CALM_STEP_MS {
        world.step(CALM_STEP_MS);
    }
    checks::check_convergence(&world.location, &world.sites);
    (world.location.violations(), world.reached)
}

/// `tests/run simulate --restore-points`
pub fn many(seeds: RangeInclusive<u64>, trace: bool) -> Result<Counts> {
    let mut all = Counts::new();
    for seed in seeds {
        let (violations, reached) = run(seed, trace);
        ensure!(
            violations.is_empty(),
            "seed {seed}: {}\nreplay it: tests/run simulate --restore-points --seed {seed} --trace",
            violations.join("\n")
        );
        for (what, count) in reached {
            *all.entry(what).or_default() += count;
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    #[test]
    fn restore_points_outlast_mistakes_and_crashes() {
        let reached = super::many(1..=20, false).unwrap();
        for what in [
            "a restore is rehearsed",
            "a site is restored",
            "a restore beside a running site is refused",
            "another site is installed on the location",
            "a deleted claim's last point is checked",
            "a restore of a claim asks",
            "a point is thinned out",
            "two copies share a pack",
            "an age is checked",
            "an age is checked after a jump",
        ] {
            assert!(reached.contains_key(what), "{what}: {reached:?}");
        }
    }
}
