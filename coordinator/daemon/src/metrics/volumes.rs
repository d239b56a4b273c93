//! The metrics of volume claims.

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use quorate_proto::v1::{VolumeLine, VolumeState};

type Gauges = Family<Vec<(&'static str, String)>, Gauge>;

/// A directory without a claim is left out, because a new claim may have its name.
pub fn register(lines: &[VolumeLine], registry: &mut Registry) {
    let [used, requested, backed_up, states, problems] = [(); 5].map(|()| Gauges::default());
    let without_claim = [
        VolumeState::Deleted,
        VolumeState::Retained,
        VolumeState::Unclaimed,
    ];
    let has_claim = |line: &&VolumeLine| line.state().is_none_or(|it| !without_claim.contains(&it));
    for line in lines.iter().filter(has_claim) {
        let set = |gauges: &Gauges, label: Option<(&'static str, String)>, value: i64| {
            let own = [
                ("cluster", &line.cluster),
                ("claim", &line.claim),
                ("node", &line.node),
            ];
            let own = own.map(|(name, value)| (name, value.clone()));
            gauges
                .get_or_create(&own.into_iter().chain(label).collect())
                .set(value);
        };
        let number = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
        if let Some(bytes) = line.used_bytes {
            set(&used, None, number(bytes));
        }
        set(&requested, None, number(line.requested_bytes));
        let newest = line.newest_backup.as_ref();
        set(
            &backed_up,
            None,
            newest.map_or(0, |it| it.taken_unix_ms / 1_000),
        );
        set(&states, Some(("state", line.state.clone())), 1);
        for problem in &line.problems {
            set(&problems, Some(("code", problem.code.to_string())), 1);
        }
    }
    for (name, help, gauges) in [
        (
            "quorate_volume_used_bytes",
            "Size of a claim's data, if it is known",
            used,
        ),
        (
            "quorate_volume_requested_bytes",
            "Size that a claim has asked for",
            requested,
        ),
        (
            "quorate_volume_backup_timestamp_seconds",
            "Time of a claim's newest backup, in seconds since 1970; 0 if none is known",
            backed_up,
        ),
        (
            "quorate_volume_state",
            "1 for the state that a claim is in",
            states,
        ),
        (
            "quorate_volume_problem",
            "1 for each kind of problem that a claim has",
            problems,
        ),
    ] {
        registry.register(name, help, gauges);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::{Code, Problem};

    #[test]
    fn a_claim_has_the_series_that_the_alerts_read_and_its_predecessor_has_none() {
        let line = |state: VolumeState, used_bytes| VolumeLine {
            cluster: "c".into(),
            claim: "a/b".into(),
            node: "n1".into(),
            state: state.to_string(),
            used_bytes,
            problems: vec![Problem::new(Code::VolumeBackupStale, "old")],
            ..VolumeLine::default()
        };
        let lines = [
            line(VolumeState::Missing, None),
            line(VolumeState::Deleted, Some(7)),
        ];
        let mut registry = Registry::default();
        let mut text = String::new();
        register(&lines, &mut registry);
        prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
        for end in [r#"state="missing"} 1"#, r#"code="volume-backup-stale"} 1"#] {
            let series = format!(r#"{{cluster="c",claim="a/b",node="n1",{end}"#);
            assert!(text.contains(&series), "{text}");
        }
        assert!(!text.contains("used_bytes{"), "{text}");
    }
}
