//! Decides what happens to an order that was unfinished when the agent stopped. The decision is pure.

use crate::state::journal::{Entry, State};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Code, Problem};
use std::time::Duration;

/// Limits the attempts of one order, so that an order that crashes the machine does not do so forever.
const MAX_ATTEMPTS: u32 = 3;

#[derive(Clone, Debug, PartialEq)]
pub enum Recovery {
    /// Its unit is still running.
    Attach,
    Rerun,
    Interrupted(Problem),
    /// Its result carries a secret, so the entry is dropped and the coordinator delivers the order again.
    Forget,
    Nothing,
}

/// The state of the machine when the agent restarts.
#[derive(Clone, Copy, Debug)]
pub struct HostState {
    pub unit_active: bool,
    /// Whether the order's secrets are still on tmpfs. A reboot clears them.
    pub sealed_exists: bool,
    pub now_ms: i64,
}

pub fn recover(entry: &Entry, timeout: Duration, found: HostState) -> Recovery {
    let action = entry.order.action.as_ref();
    let in_unit = action.is_some_and(|it| it.runs_in_unit());
    let started = match &entry.state {
        State::Finished { .. } => return Recovery::Nothing,
        State::Accepted => false,
        State::Running { .. } => true,
    };
    if started && in_unit && found.unit_active {
        return Recovery::Attach;
    }
    if action.is_some_and(|it| it.result_is_sealed()) {
        return Recovery::Forget;
    }
    if started && !in_unit {
        // These include membership changes, whose effect must be observed before the next one is made.
        return interrupted("the agent stopped while the order was running");
    }
    if let Some(work) = action.and_then(single_transfer).filter(|_| started) {
        let what = format!("the agent was killed while it {work}");
        let problem = Problem::new(Code::OrderInterrupted, what)
            .because("its machine has restarted, or something has ended its processes");
        return Recovery::Interrupted(problem.next("try again"));
    }
    let age = u64::try_from(found.now_ms - entry.at).unwrap_or(0);
    if Duration::from_millis(age) > timeout {
        return interrupted("the order timed out before the agent restarted");
    }
    if entry.attempts >= MAX_ATTEMPTS {
        return interrupted("the order was started several times and never finished");
    }
    if entry.sealed && !found.sealed_exists {
        return interrupted("the order's secrets were lost, because they are kept only in memory");
    }
    Recovery::Rerun
}

/// What an order does whose transfer the coordinator hands out only once. A second start would fail for that, and hide the cause.
fn single_transfer(action: &Action) -> Option<&'static str> {
    if let Action::ReceiveVolume(order) = action {
        let only_asks = order
            .resumption
            .is_some_and(|resumption| resumption.only_asks);
        return (!order.transfer.is_empty() && !only_asks).then_some("restored a volume");
    }
    if matches!(action, Action::SendVolume(_)) {
        return Some("sent a volume");
    }
    matches!(action, Action::SendBackup(_)).then_some("backed up a volume")
}

fn interrupted(cause: &str) -> Recovery {
    Recovery::Interrupted(
        Problem::new(Code::OrderInterrupted, "the order was interrupted").because(cause),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::{AddMember, ExportJoinMaterial, Install, Order, OrderResult};

    const TIMEOUT: Duration = Duration::from_secs(60);

    fn entry(action: Action, state: State) -> Entry {
        let order = Order {
            action: Some(action),
            ..Order::default()
        };
        let mut entry = Entry::new(order, state);
        entry.at = 1_000_000;
        entry
    }

    fn name(recovery: &Recovery) -> &str {
        match recovery {
            Recovery::Attach => "attach",
            Recovery::Rerun => "rerun",
            Recovery::Interrupted(problem) => &problem.cause,
            Recovery::Forget => "forget",
            Recovery::Nothing => "nothing",
        }
    }

    #[test]
    fn a_killed_backup_or_restore_says_so() {
        let receive = |transfer: &str| {
            Action::ReceiveVolume(quorate_proto::v1::ReceiveVolume {
                transfer: transfer.to_owned(),
                ..Default::default()
            })
        };
        let recovered = |action, unit_active| {
            let found = HostState {
                unit_active,
                sealed_exists: false,
                now_ms: 1_010_000,
            };
            let unit = "u".to_owned();
            recover(&entry(action, State::Running { unit }), TIMEOUT, found)
        };
        for (action, work) in [
            (Action::SendBackup(Default::default()), "backed up a volume"),
            (Action::SendVolume(Default::default()), "sent a volume"),
            (receive("t"), "restored a volume"),
        ] {
            assert_eq!(recovered(action.clone(), true), Recovery::Attach);
            let Recovery::Interrupted(problem) = recovered(action, false) else {
                panic!("an order that has {work} is started again");
            };
            assert_eq!(
                problem.what,
                format!("the agent was killed while it {work}")
            );
        }
        // A volume that comes from another node gets a new transfer.
        assert_eq!(recovered(receive(""), false), Recovery::Rerun);
    }

    #[test]
    fn recovery_depends_on_the_order_and_the_host() {
        let running = || State::Running {
            unit: "u".to_owned(),
        };
        let install = |state| entry(Action::Install(Install::default()), state);
        let add = |state| entry(Action::AddMember(AddMember::default()), state);
        let export = |state| {
            entry(
                Action::ExportJoinMaterial(ExportJoinMaterial::default()),
                state,
            )
        };
        let finished = State::Finished {
            result: Box::new(OrderResult::default()),
        };
        let sealed = |mut entry: Entry| {
            entry.sealed = true;
            entry
        };
        let tried = |mut entry: Entry| {
            entry.attempts = MAX_ATTEMPTS;
            entry
        };
        let gone = HostState {
            unit_active: false,
            sealed_exists: false,
            now_ms: 1_010_000,
        };
        let active = HostState {
            unit_active: true,
            ..gone
        };
        let kept = HostState {
            sealed_exists: true,
            ..gone
        };
        let late = HostState {
            now_ms: 1_000_000 + 60_001,
            ..gone
        };
        let clock_back = HostState { now_ms: 0, ..gone };
        let table = [
            (install(finished), gone, "nothing"),
            (install(running()), active, "attach"),
            (
                tried(install(running())),
                HostState {
                    now_ms: i64::MAX,
                    ..active
                },
                "attach",
            ),
            (install(running()), gone, "rerun"),
            (install(running()), clock_back, "rerun"),
            (install(State::Accepted), gone, "rerun"),
            (install(running()), late, "the order timed out"),
            (
                tried(install(running())),
                gone,
                "the order was started several times",
            ),
            (
                sealed(install(running())),
                gone,
                "the order's secrets were lost",
            ),
            (sealed(install(running())), kept, "rerun"),
            (add(State::Accepted), gone, "rerun"),
            (add(State::Accepted), late, "the order timed out"),
            (add(running()), gone, "the agent stopped"),
            (export(State::Accepted), gone, "forget"),
            (export(running()), gone, "forget"),
        ];
        for (entry, found, expected) in table {
            let recovery = recover(&entry, TIMEOUT, found);
            assert!(
                name(&recovery).starts_with(expected),
                "{entry:?} {found:?}: {recovery:?}"
            );
        }
    }
}
