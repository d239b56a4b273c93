//! Chooses the container whose log a person means (pure). What the request leaves open goes to whatever is in trouble.

use quorate_proto::v1::{
    Code, ContainerInfo, PodInfo, Problem, ReadApplicationLogsRequest, RunState, WorkloadInfo,
    WorkloadState,
};
use quorate_text::names::at_most;
use std::collections::BTreeSet;

/// An error lists at most this many of the right names.
const NAMES_LISTED: usize = 30;
/// An error repeats at most this much of a wrong name.
const QUOTED_CHARS: usize = 80;

type Candidate<'a> = (&'a WorkloadInfo, &'a PodInfo);
type Choice<'a> = (&'a WorkloadInfo, &'a PodInfo, &'a ContainerInfo);

pub fn choose<'a>(
    workloads: &'a [WorkloadInfo],
    request: &ReadApplicationLogsRequest,
) -> Result<Choice<'a>, Problem> {
    let pods = named_pods(workloads, &request.workload)?;
    let wanted = request.container.as_str();
    let with_container = pods.iter().filter_map(|&(workload, pod)| {
        let container = container_of(pod, wanted, request.previous)?;
        Some((workload, pod, container))
    });
    // The first of equal candidates wins, so the order of the list decides among healthy pods.
    let best = with_container.min_by_key(|(workload, pod, container)| {
        (
            workload.ingress,
            !container.has_started(),
            request.previous && !container.has_previous_run(),
            pod.state() != WorkloadState::Degraded,
            matches!(pod.state(), WorkloadState::Stopped | WorkloadState::Unknown),
            // Of a Job's pods the newest is meant, and of a Deployment's one that runs.
            pod.has_finished() && (request.workload.is_empty() || workload.ready > 0),
        )
    });
    best.ok_or_else(|| {
        let names = pods.iter().flat_map(|(_, pod)| &pod.containers);
        let what = format!("there is no container {}", quoted(wanted));
        Problem::new(Code::MissingPod, what).next(one_of(names.map(|it| it.name.clone())))
    })
}

/// The result is not empty.
fn named_pods<'a>(
    workloads: &'a [WorkloadInfo],
    name: &str,
) -> Result<Vec<Candidate<'a>>, Problem> {
    let pods_of = |workload: &'a WorkloadInfo| workload.pods.iter().map(move |pod| (workload, pod));
    let is_named = |it: &&WorkloadInfo| matches(name, &it.namespace, &it.kind, &it.name);
    let named = Vec::from_iter(workloads.iter().filter(is_named));
    let mut pods = Vec::from_iter(workloads.iter().flat_map(pods_of));
    if !name.is_empty() {
        pods.retain(|(workload, pod)| match named.is_empty() {
            true => matches(name, &workload.namespace, "Pod", &pod.name),
            false => is_named(workload),
        });
        let owners = BTreeSet::from_iter(pods.iter().map(|(it, _)| it.full_name()));
        if owners.len() > 1 {
            let what = format!("several workloads match {}", quoted(name));
            return Err(Problem::new(Code::InvalidLogs, what).next(one_of(owners)));
        }
    }
    if !pods.is_empty() {
        return Ok(pods);
    }
    if name.is_empty() || !named.is_empty() {
        let owner = named.first().map_or("the application", |it| &it.name);
        return Err(
            Problem::new(Code::LogAbsent, format!("{owner} has no pods"))
                .because("Kubernetes deletes a pod's log together with the pod"),
        );
    }
    let what = format!("the application has no workload or pod {}", quoted(name));
    Err(Problem::new(Code::MissingPod, what)
        .next(one_of(workloads.iter().map(|it| it.name.clone()))))
}

/// Whether `given` is `NAME`, `KIND/NAME`, `NAMESPACE/NAME` or `NAMESPACE/KIND/NAME`.
fn matches(given: &str, namespace: &str, kind: &str, name: &str) -> bool {
    let is_kind = |it: &str| it.eq_ignore_ascii_case(kind);
    match Vec::from_iter(given.split('/'))[..] {
        [last] => last == name,
        [first, last] => last == name && (is_kind(first) || first == namespace),
        [first, second, last] => last == name && is_kind(second) && first == namespace,
        _ => false,
    }
}

fn container_of<'a>(pod: &'a PodInfo, wanted: &str, previous: bool) -> Option<&'a ContainerInfo> {
    let mut containers = pod.containers.iter();
    if !wanted.is_empty() {
        return containers.find(|it| it.name == wanted);
    }
    containers.min_by_key(|it| {
        let has_failed = it.state() == RunState::Exited && !it.has_completed();
        (
            !it.has_started(),
            previous && !it.has_previous_run(),
            !it.crashing && !has_failed,
            it.name != pod.default_container,
            it.has_completed(),
        )
    })
}

/// One crashing container of each workload, because its replicas usually fail alike.
pub fn crashing(workloads: &[WorkloadInfo], limit: usize) -> Vec<Choice<'_>> {
    let first = workloads.iter().filter_map(|workload| {
        workload.pods.iter().find_map(|pod| {
            let container = pod.containers.iter().find(|it| it.crashing)?;
            Some((workload, pod, container))
        })
    });
    Vec::from_iter(first.take(limit))
}

fn quoted(name: &str) -> String {
    format!("{:?}", String::from_iter(name.chars().take(QUOTED_CHARS)))
}

fn one_of(names: impl IntoIterator<Item = String>) -> String {
    let names = Vec::from_iter(BTreeSet::from_iter(names));
    format!("name one of these: {}", at_most(NAMES_LISTED, &names))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::ContainerExit;

    fn container(name: &str) -> ContainerInfo {
        ContainerInfo {
            name: name.into(),
            state: RunState::Running.to_string(),
            started_unix_ms: 1,
            ..Default::default()
        }
    }

    fn workload(kind: &str, name: &str, pod: &str) -> WorkloadInfo {
        let pod = PodInfo {
            name: pod.into(),
            state: WorkloadState::Ready.to_string(),
            containers: vec![container("proxy"), container("main")],
            default_container: "main".into(),
            ..Default::default()
        };
        WorkloadInfo {
            kind: kind.into(),
            namespace: "wiki".into(),
            name: name.into(),
            pods: vec![pod],
            ..Default::default()
        }
    }

    fn site() -> Vec<WorkloadInfo> {
        vec![
            workload("Deployment", "web", "web-1"),
            workload("StatefulSet", "db", "db-0"),
        ]
    }

    fn chosen(all: &[WorkloadInfo], workload: &str, container: &str) -> String {
        let request = ReadApplicationLogsRequest {
            workload: workload.into(),
            container: container.into(),
            ..Default::default()
        };
        match choose(all, &request) {
            Ok((_, pod, container)) => format!("{} {}", pod.name, container.name),
            Err(problem) => problem.next,
        }
    }

    #[test]
    fn a_name_picks_its_pod_and_a_wrong_one_lists_the_right_ones() {
        for (workload, container, expected) in [
            ("", "", "web-1 main"),
            ("db", "", "db-0 main"),
            ("db-0", "proxy", "db-0 proxy"),
            ("statefulset/db", "", "db-0 main"),
            ("wiki/pod/db-0", "", "db-0 main"),
            ("kube-system/db", "", "name one of these: db, web"),
            ("db", "../x", "name one of these: main, proxy"),
        ] {
            assert_eq!(chosen(&site(), workload, container), expected);
        }
        let mut twins = site();
        twins.push(workload("Job", "db", "db-x"));
        let both = "name one of these: wiki/job/db, wiki/statefulset/db";
        assert_eq!(chosen(&twins, "db", ""), both);
    }

    #[test]
    fn a_crashing_init_container_is_the_default_and_an_old_failed_job_is_not() {
        let mut all = site();
        all.push(workload("Job", "migration", "migration-x"));
        all[2].pods[0].state = WorkloadState::Failed.to_string();
        assert_eq!(chosen(&all, "", ""), "web-1 main");
        let db = &mut all[1].pods[0];
        db.state = WorkloadState::Degraded.to_string();
        db.containers[0].crashing = true;
        db.containers[0].last_exit = Some(ContainerExit::default());
        db.containers[1].started_unix_ms = 0;
        assert_eq!(chosen(&all, "", ""), "db-0 proxy");
        assert_eq!(chosen(&all, "web", ""), "web-1 main");
        assert_eq!(crashing(&all, 4)[0].2.name, "proxy");
    }
}
