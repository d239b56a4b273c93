//! Rotates the CA of three coordinators and upgrades them, while machines are away and leaders crash.

use super::*;
use quorate_planner::coordinators::{CaStage, Release, ca_refusal};

const NODES: [&str; 3] = ["n1", "n2", "n3"];
const LOCKED_OUT: &str = "a coordinator cannot open the store";
const ALL_BROKEN: &str = "a broken package has reached every coordinator";

/// CAs are numbered.
#[derive(Default)]
pub struct Upkeep {
    current: u32,
    on_disk: [u32; 3],
    /// The CAs that open the store.
    key: u32,
    next_key: Option<u32>,
    is_broken: bool,
    upgraded: BTreeSet<String>,
}

impl Upkeep {
    pub fn observe(&self, facts: &mut CoordinatorFacts) {
        facts.ca.both_open_store = self.next_key.is_some();
        for (member, ca) in facts.members.iter_mut().zip(self.on_disk) {
            let is_upgraded = self.upgraded.contains(&member.node);
            member
                .lacks_artifacts
                .take_if(|_| self.is_broken && is_upgraded);
            let is_silent = member.lacks_artifacts.is_none();
            facts
                .ca
                .standbys_behind
                .extend((is_silent || ca != self.current).then(|| member.node.clone()));
            facts
                .old_coordinators
                .extend((is_silent || !is_upgraded).then(|| member.node.clone()));
        }
    }
}

impl Model {
    pub(super) fn keep_up(&mut self, step: &CoordinatorStep) {
        let upkeep = &mut self.upkeep;
        let facts = &mut self.facts;
        match (step, facts.ca.stage) {
            (CoordinatorStep::ShareKey, CaStage::Forward) => {
                upkeep.next_key = Some(upkeep.current + 1)
            }
            (CoordinatorStep::ReplaceKey, CaStage::One) => {
                (upkeep.key, upkeep.next_key) = (upkeep.current, None)
            }
            (CoordinatorStep::RenewContext(node), _) => {
                facts.ca.old_contexts.retain(|other| other != node)
            }
            (CoordinatorStep::Upgrade(node), _) => upkeep.upgraded.extend([node.clone()]),
            (_, _) => {}
        }
        self.violations.extend(
            (upkeep.is_broken && upkeep.upgraded.len() == NODES.len()).then_some(ALL_BROKEN),
        );
    }

    /// Another machine goes away, and those that are there read the current CA from the store.
    fn lose(&mut self, lost: &str) {
        lost.clone_into(&mut self.lost);
        let upkeep = &mut self.upkeep;
        for (node, ca) in NODES.into_iter().zip(&mut upkeep.on_disk) {
            if *ca != upkeep.key && Some(*ca) != upkeep.next_key {
                self.violations.insert(LOCKED_OUT);
            } else if node != lost || node == self.facts.own {
                *ca = upkeep.current;
            }
        }
    }

    fn next_stage(&mut self) {
        let from = self.facts.ca.stage;
        let to = match from {
            CaStage::One => CaStage::Forward,
            CaStage::Forward if self.random.chance(250) => CaStage::Back,
            CaStage::Forward | CaStage::Back => CaStage::One,
        };
        if ca_refusal(&self.observe(), to).is_none() {
            self.upkeep.current += u32::from((from, to) == (CaStage::Forward, CaStage::One));
            (self.facts.ca.stage, self.facts.ca.old_contexts) =
                (to, NODES.map(str::to_owned).into());
        }
    }
}

/// The admin repeats the request to each leader. Every other seed has a package that does not start.
async fn rehearse(seed: u64, planner: Planner, request: &Request) -> Arc<Site> {
    let facts = CoordinatorFacts {
        own: "n1".to_owned(),
        has_settled: true,
        is_external: true,
        is_shared: true,
        members: NODES.map(|node| enrolled(node, Stage::Running)).into(),
        ..CoordinatorFacts::default()
    };
    let site = new_site(facts, seed, planner);
    let model = || site.0.lock().unwrap();
    model().upkeep.is_broken = seed.is_multiple_of(2);
    let mut random = Random::new(!seed);
    let term = async |engine: &Engine, is_last: bool| {
        let mut kind = OperationKind::CoordinatorUpgrade;
        if *request == Request::RotateCa {
            kind = OperationKind::CoordinatorRotateCa;
            model().next_stage();
        }
        let mut lost = *random.pick(&["", "n1", "n2", "n3"]);
        let mut lasts_ms = random.between(0, 8_000);
        if is_last {
            (lost, lasts_ms, model().failures_per_mille) = ("", 60_000, 0);
        }
        model().lose(lost);
        engine
            .begin_for_coordinators(ADMIN, kind, request.clone(), Transaction::new())
            .await
            .unwrap();
        sleep(Duration::from_millis(lasts_ms)).await;
    };
    lead(&site, 2 * LEADERS, term).await;
    site
}

#[tokio::test(start_paused = true)]
async fn every_coordinator_opens_the_store_throughout_rotations() {
    let hasty: Planner = |facts| {
        let mut blind = facts.clone();
        blind.ca.standbys_behind.clear();
        next(&blind)
    };
    let mut completed = 0;
    let mut is_caught = false;
    for seed in 0..30 {
        let broken = rehearse(seed, hasty, &Request::RotateCa).await;
        is_caught |= broken.0.lock().unwrap().violations.contains(LOCKED_OUT);
        let site = rehearse(seed, next, &Request::RotateCa).await;
        let model = site.0.lock().unwrap();
        assert_eq!(model.violations, BTreeSet::new(), "seed {seed}");
        assert!(
            model.upkeep.key == model.upkeep.current && model.facts.ca.old_contexts.is_empty(),
            "seed {seed}"
        );
        completed += model.upkeep.current;
    }
    assert!(completed >= 30 && is_caught);
}

#[tokio::test(start_paused = true)]
async fn an_upgrade_reaches_every_coordinator_unless_its_package_is_broken() {
    for seed in 0..30 {
        let site = rehearse(seed, next, &Request::Upgrade(Release::default())).await;
        let model = site.0.lock().unwrap();
        assert_eq!(model.violations, BTreeSet::new(), "seed {seed}");
        let has_finished = model.upkeep.upgraded.len() == NODES.len();
        assert_eq!(has_finished, !model.upkeep.is_broken, "seed {seed}");
    }
}
