//! The invariants of the pod. Like those of the large simulation, they use nothing of the planner.

/// If only the pod's node is lost, the pod runs elsewhere within this time.
const ELSEWHERE_MS: u64 = 30_000;
/// Everything is back to normal within this time after the last fault.
const BACK_MS: u64 = 120_000;

/// The true state.
pub struct Truth<'a> {
    /// The machines on which the pod's containers run.
    pub runs_on: Vec<&'a str>,
    /// The lost machine of a calm schedule, and for how long it has been lost.
    pub lost: Option<(&'a str, u64)>,
    /// The time since the last fault ended, or `None` while more may come.
    pub fault_free_for_ms: Option<u64>,
    /// Every node may run pods, according to both its agent and the API.
    pub all_in_service: bool,
}

impl Truth<'_> {
    pub fn is_over(&self) -> bool {
        self.fault_free_for_ms.is_some() && self.all_in_service && self.runs_on.len() == 1
    }
}

pub fn broken(truth: &Truth<'_>) -> Option<String> {
    let on = &truth.runs_on;
    if on.len() > 1 {
        return Some(format!("the pod runs on {} at once", on.join(" and ")));
    }
    if let Some((node, ELSEWHERE_MS)) = truth.lost
        && on.iter().all(|it| *it == node)
    {
        return Some(format!("{node} is lost, and its pod runs nowhere else"));
    }
    let late = truth.fault_free_for_ms.is_some_and(|it| it > BACK_MS);
    (late && !truth.is_over())
        .then(|| format!("the cluster has not recovered; the pod runs on {on:?}"))
}
