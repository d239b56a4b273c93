use super::*;
use anyhow::ensure;
use std::cell::RefCell;

/// `a` and `d` need nothing, and `b`, `c` and `e` form a chain.
const NEEDS: [(&str, &[usize]); 5] = [
    ("a", &[]),
    ("b", &[]),
    ("c", &[1]),
    ("d", &[]),
    ("e", &[1, 2]),
];
const ALL: [usize; 5] = [0, 1, 2, 3, 4];

#[derive(Default)]
struct Script {
    /// A step's name, or `start`.
    fails: &'static str,
    panics: &'static str,
    stays_healthy: bool,
    has_checkpoints: bool,
    log: RefCell<Vec<String>>,
}

impl Stage for &Script {
    fn start(&mut self, step: &Outline) -> Result<Vec<usize>> {
        self.log.borrow_mut().push("start".to_owned());
        ensure!(self.fails != "start");
        let saved = self.has_checkpoints.then(|| step.needs.clone());
        Ok(saved.unwrap_or_default())
    }

    fn run(&mut self, step: usize) -> Result<()> {
        assert_ne!(self.panics, NEEDS[step].0);
        ensure!(self.fails != NEEDS[step].0);
        Ok(())
    }

    fn is_healthy(&self) -> bool {
        self.stays_healthy
    }
}

impl Audience for &Script {
    fn begins(&mut self, _: usize) {}

    fn ends(&mut self, step: usize, outcome: Outcome, _: Duration) -> Result<()> {
        let line = format!("{} {}", NEEDS[step].0, outcome.word());
        self.log.borrow_mut().push(line);
        Ok(())
    }
}

impl Script {
    fn failing(fails: &'static str) -> Self {
        Script {
            fails,
            ..Script::default()
        }
    }

    fn play(&self, wanted: &[usize], after_failure: AfterFailure) -> String {
        let steps = NEEDS.map(|(path, needs)| Outline {
            path,
            needs: needs.to_vec(),
        });
        play(&steps, wanted, &mut &*self, &mut &*self, after_failure).unwrap();
        self.log.take().join(", ")
    }
}

#[test]
fn a_whole_run_uses_one_set_of_hosts() {
    assert_eq!(
        Script::default().play(&ALL, AfterFailure::GoOn),
        "start, a passed, b passed, c passed, d passed, e passed"
    );
}

#[test]
fn a_step_runs_after_what_it_needs_and_nothing_else() {
    assert_eq!(
        Script::default().play(&[4], AfterFailure::GoOn),
        "start, b passed, c passed, e passed"
    );
}

#[test]
fn a_checkpoint_spares_the_earlier_steps() {
    let script = Script {
        has_checkpoints: true,
        ..Script::default()
    };
    assert_eq!(script.play(&[4], AfterFailure::GoOn), "start, e passed");
}

#[test]
fn an_independent_step_gets_new_hosts_after_a_failure() {
    assert_eq!(
        Script::failing("d").play(&ALL, AfterFailure::GoOn),
        "start, a passed, b passed, c passed, d FAILED, start, b passed, c passed, e passed"
    );
}

#[test]
fn a_failure_blocks_only_the_steps_that_need_it() {
    assert_eq!(
        Script::failing("b").play(&ALL, AfterFailure::GoOn),
        "start, a passed, b FAILED, c blocked, start, d passed, e blocked"
    );
}

#[test]
fn a_chain_goes_on_while_the_cluster_is_healthy() {
    let script = Script {
        stays_healthy: true,
        ..Script::failing("b")
    };
    assert_eq!(
        script.play(&[1, 2, 4], AfterFailure::GoOn),
        "start, b FAILED, c passed, e passed"
    );
}

#[test]
fn a_failed_assertion_fails_only_its_step() {
    let script = Script {
        panics: "a",
        ..Script::default()
    };
    assert_eq!(
        script.play(&[0, 3], AfterFailure::GoOn),
        "start, a FAILED, start, d passed"
    );
}

#[test]
fn a_failed_start_is_not_repeated() {
    assert_eq!(
        Script::failing("start").play(&[0, 3], AfterFailure::GoOn),
        "start, a FAILED, d blocked"
    );
}

#[test]
fn kept_hosts_stay_as_the_failure_left_them() {
    assert_eq!(
        Script::failing("a").play(&[0, 3], AfterFailure::Stop),
        "start, a FAILED, d blocked"
    );
}
