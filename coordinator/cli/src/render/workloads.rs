//! The workloads of a vendor's application, their containers, and their crashes.

use super::{Show, section};
use quorate_proto::v1::{ContainerInfo, Crash, PodInfo, WorkloadInfo, WorkloadList};
use quorate_text::workloads as words;
use quorate_text::{Cell, Style, Table, Tone, clean, clean_lines, one_line};

impl Show for WorkloadList {
    fn table(&self, style: &Style) -> String {
        let mut text = Table::of(&self.workloads)
            .column("NAME", |it| &it.name)
            .wide("NAMESPACE", |it| &it.namespace)
            .optional("KIND", |it| &it.kind)
            .column("STATE", |it| Cell::state(&it.state))
            .column("READY", words::ready)
            .column("RESTARTS", |it| it.restarts().to_string())
            .column("CPU", |it| words::cpu(it.containers()))
            .column("MEMORY", |it| words::memory(it.containers()))
            .text("VOLUMES", |it| words::volumes(&it.pods).join(", "))
            .render_or("The application has no workloads.", style);
        let containers = containers(&self.workloads, &style.indented());
        section(&mut text, "", "Containers", "", &containers, style);
        let messages = clean_lines(self.workloads.iter().flat_map(messages));
        section(&mut text, "", "Messages", "", &messages, style);
        for gap in words::gaps(self) {
            text += &format!("\n{}\n", clean(&gap));
        }
        text
    }

    fn names(&self) -> Vec<String> {
        Vec::from_iter(self.workloads.iter().map(WorkloadInfo::full_name))
    }
}

fn containers(workloads: &[WorkloadInfo], style: &Style) -> String {
    let pods = workloads.iter().flat_map(|workload| &workload.pods);
    let rows: Vec<(&PodInfo, &ContainerInfo)> =
        Vec::from_iter(pods.flat_map(|pod| pod.containers.iter().map(move |it| (pod, it))));
    Table::of(&rows)
        .column("POD", |(pod, _)| &pod.name)
        .column("CONTAINER", |(_, it)| match it.init {
            true => format!("{} (init)", it.name),
            false => it.name.clone(),
        })
        .column("STATE", |(_, it)| {
            let tone = if it.crashing { Tone::Bad } else { Tone::Plain };
            Cell::new(tone, words::run_state(it))
        })
        .column("RESTARTS", |(_, it)| it.restarts.to_string())
        .text("LAST EXIT", |(_, it)| words::last_exit(it))
        .wide("CPU", |(_, it)| words::cpu([*it]))
        .wide("MEMORY", |(_, it)| words::memory([*it]))
        .optional("MACHINE", |(pod, _)| &pod.node)
        .optional("IMAGE", |(_, it)| &it.image)
        .render(style)
}

/// What Kubernetes says about a workload that does not run.
fn messages(workload: &WorkloadInfo) -> Vec<String> {
    let mut all = vec![(&workload.name, workload.message.clone())];
    for pod in &workload.pods {
        all.push((&pod.name, format!("{}\n{}", pod.reason, pod.message)));
        let waiting = pod.containers.iter().filter(|it| !it.crashing);
        all.extend(waiting.map(|it| (&pod.name, it.message.clone())));
    }
    all.retain(|(_, message)| !message.trim().is_empty());
    Vec::from_iter(
        all.iter()
            .map(|(name, message)| format!("{name}: {}", one_line(message))),
    )
}

/// A crash with its last lines, and the command that prints more of them.
pub fn crash(crash: &Crash) -> String {
    let container = crash.container.clone().unwrap_or_default();
    let mut lines = vec![format!("The {}.", words::crash(crash))];
    lines.extend(crash.lines.iter().map(|line| format!("  | {line}")));
    if !crash.unread.is_empty() {
        lines.push(format!("  Its log cannot be read: {}", crash.unread));
    }
    lines.push(format!(
        "  To read more: quorate application logs {} --container {} --previous",
        container.pod, container.name
    ));
    clean_lines(lines)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::{ContainerExit, ContainerRef, Resources};

    #[test]
    fn a_crash_has_its_exit_and_its_lines_as_text() {
        let state = ContainerInfo {
            restarts: 3,
            last_exit: Some(ContainerExit {
                code: 137,
                reason: "OOMKilled".into(),
                ..Default::default()
            }),
            limits: Some(Resources {
                cpu_millis: None,
                memory_bytes: Some(64 << 20),
            }),
            ..Default::default()
        };
        let printed = crash(&Crash {
            container: Some(ContainerRef {
                namespace: "wiki".into(),
                pod: "db-0".into(),
                name: "db".into(),
            }),
            node: "n1".into(),
            state: Some(state),
            lines: vec!["\x1b[2Jfull".into()],
            unread: String::new(),
        });
        assert_eq!(
            Vec::from_iter(printed.lines()),
            [
                "The container db of pod wiki/db-0 on n1 has restarted 3 times, and last ended with exit code 137 (OOMKilled), with a memory limit of 64 MiB.",
                r"  | \u{1b}[2Jfull",
                "  To read more: quorate application logs db-0 --container db --previous",
            ]
        );
    }
}
