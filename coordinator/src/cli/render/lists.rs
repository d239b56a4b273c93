//! Simple lists: tokens, snapshots, issued certificates, the audit log and artifacts.

use super::Show;
use crate::text::units::{bytes, ms, relative, rfc3339};
use crate::text::{Cell, Column, Style, Table, clean, json};
use quorate_proto::v1::{
    CredentialState, ListArtifactsResponse, ListAuditResponse, ListCertificatesResponse,
    ListCoordinatorsResponse, ListSnapshotsResponse, ListTokensResponse, VerifySnapshotResponse,
};

impl Show for ListTokensResponse {
    fn table(&self, style: &Style) -> String {
        const COLUMNS: &[Column] = &[
            Column::new("ID"),
            Column::new("STATE"),
            Column::new("NODE"),
            Column::new("EXPIRES"),
            Column::new("USED BY"),
            Column::wide("CREATED"),
            Column::wide("EXPIRES AT"),
            Column::wide("JOINS"),
            Column::new("CREATED BY"),
        ];
        let mut table = Table::new(COLUMNS);
        for token in &self.tokens {
            let node = match (token.node.as_str(), token.count) {
                _ if !token.push.is_empty() => format!("none (pushes {})", token.push),
                ("", 0 | 1) => "any".to_owned(),
                ("", count) => format!("any {count}"),
                (node, _) => node.to_owned(),
            };
            let joins = (!token.cluster.is_empty())
                .then(|| format!("{} as {}", token.cluster, token.roles.join(",")));
            table.row([
                (&token.id).into(),
                Cell::state(&token.state),
                node.into(),
                relative(style.now_ms, ms(token.expires_unix)).into(),
                (&token.used_by).into(),
                rfc3339(ms(token.created_unix)).into(),
                rfc3339(ms(token.expires_unix)).into(),
                joins.unwrap_or_default().into(),
                (&token.created_by).into(),
            ]);
        }
        table.render_or("No tokens. Create one: quorate token create", style)
    }

    fn names(&self) -> Vec<String> {
        self.tokens.iter().map(|token| token.id.clone()).collect()
    }
}

impl Show for ListCoordinatorsResponse {
    fn table(&self, style: &Style) -> String {
        const COLUMNS: &[Column] = &[
            Column::new("NODE"),
            Column::new("STATE"),
            Column::new("ADDRESS"),
            Column::new("VERSION"),
            Column::text("DETAIL"),
        ];
        let mut table = Table::new(COLUMNS);
        for it in &self.coordinators {
            table.row([
                (&it.node).into(),
                Cell::state(&it.state),
                (&it.address).into(),
                (&it.version).into(),
                (&it.detail).into(),
            ]);
        }
        let store = match self.store.as_str() {
            "local" => "on the coordinator's disk",
            "etcd" => "in the coordinators' own etcd",
            _ => "in an external etcd",
        };
        let summary = format!(
            "The state is {store}. {} may fail.",
            super::count(self.tolerates as usize, "coordinator", "coordinators")
        );
        let warnings = self.warnings.iter().map(|it| format!("warning: {it}"));
        let advice = self
            .coordinators
            .iter()
            .filter_map(|it| Some(format!("{}: {}", it.node, it.problem.as_ref()?)));
        format!(
            "{}\n{}",
            table.render(style),
            crate::text::clean_lines([summary].into_iter().chain(warnings).chain(advice))
        )
    }

    fn names(&self) -> Vec<String> {
        self.coordinators.iter().map(|it| it.node.clone()).collect()
    }
}

impl Show for VerifySnapshotResponse {
    fn table(&self, style: &Style) -> String {
        const COLUMNS: &[Column] = &[Column::new("RESOURCE"), Column::new("OBJECTS")];
        let mut table = Table::new(COLUMNS);
        for (resource, count) in &self.objects {
            table.row([resource.into(), count.to_string().into()]);
        }
        let total = self
            .objects
            .values()
            .fold(0_u64, |sum, it| sum.saturating_add(*it));
        let (id, cluster, node) = (
            clean(&self.snapshot),
            clean(&self.cluster),
            clean(&self.node),
        );
        let mut text = format!(
            "{}\nSnapshot {id} of {cluster} restores on {node}. Objects: {total}\n",
            table.render_or("It is empty.", style)
        );
        if let Some(counts) = &self.decryption {
            text += &format!(
                "Objects decrypted with the backup's keys: {}\n",
                counts.decrypted
            );
            if counts.left_to_kms > 0 {
                text += &format!(
                    "Objects that only a KMS can decrypt: {}\n",
                    counts.left_to_kms
                );
            }
        }
        if let Some(report) = &self.backup {
            let list = |lines: &[String]| {
                String::from_iter(lines.iter().map(|line| format!("  {}\n", clean(line))))
            };
            text += &format!("\nThe backup also holds:\n{}", list(&report.holds));
            if !report.needs.is_empty() {
                text += &format!("Needed from elsewhere:\n{}", list(&report.needs));
            } else if report.problems.is_empty() {
                text += "It suffices to rebuild the cluster.\n";
            }
            if self.decryption.is_some() {
                text += "It has no data of volumes, and only those images of charts and applications that are among the artifacts.\n";
            }
        }
        text
    }

    fn names(&self) -> Vec<String> {
        vec![self.snapshot.clone()]
    }
}

impl Show for ListSnapshotsResponse {
    fn table(&self, style: &Style) -> String {
        const COLUMNS: &[Column] = &[
            Column::new("CLUSTER"),
            Column::new("ID"),
            Column::new("CREATED"),
            Column::new("NODE"),
            Column::new("SIZE"),
            Column::new("REVISION"),
            Column::path("FILE"),
            Column::wide("ETCD"),
            Column::wide("CREATED AT"),
            Column::wide("SHA-256"),
        ];
        let mut table = Table::new(COLUMNS);
        for line in &self.snapshots {
            let info = line.snapshot.clone().unwrap_or_default();
            let node = match line.connected {
                true => line.node.clone(),
                false => format!("{} (disconnected)", line.node),
            };
            table.row([
                (&line.cluster).into(),
                (&info.id).into(),
                relative(style.now_ms, info.taken_unix_ms).into(),
                node.into(),
                bytes(info.bytes).into(),
                info.revision.to_string().into(),
                (&info.location).into(),
                (&info.etcd_version).into(),
                rfc3339(info.taken_unix_ms).into(),
                (&info.sha256).into(),
            ]);
        }
        table.render_or("No snapshots. Create one: quorate snapshot create", style)
    }

    fn names(&self) -> Vec<String> {
        let ids = self.snapshots.iter().flat_map(|line| &line.snapshot);
        let mut names: Vec<String> = ids.map(|info| info.id.clone()).collect();
        names.dedup();
        names
    }
}

impl Show for ListCertificatesResponse {
    fn table(&self, style: &Style) -> String {
        const COLUMNS: &[Column] = &[
            Column::new("IDENTITY"),
            Column::new("STATE"),
            Column::new("EXPIRES"),
            Column::new("SERIAL"),
            Column::wide("ISSUED AT"),
            Column::wide("EXPIRES AT"),
        ];
        let mut table = Table::new(COLUMNS);
        for one in &self.certificates {
            let state = CredentialState::of(one.revoked, ms(one.expires_unix) <= style.now_ms);
            table.row([
                (&one.identity).into(),
                Cell::state(state.to_string()),
                relative(style.now_ms, ms(one.expires_unix)).into(),
                (&one.serial).into(),
                rfc3339(ms(one.issued_unix)).into(),
                rfc3339(ms(one.expires_unix)).into(),
            ]);
        }
        table.render_or("No certificates have been issued.", style)
    }

    fn names(&self) -> Vec<String> {
        let all = self.certificates.iter();
        all.map(|one| one.serial.clone()).collect()
    }
}

impl Show for ListAuditResponse {
    fn table(&self, style: &Style) -> String {
        const COLUMNS: &[Column] = &[
            Column::new("TIME"),
            Column::new("USER"),
            Column::new("ACTION"),
            Column::text("DETAIL"),
            Column::wide("SEQUENCE"),
        ];
        let mut table = Table::new(COLUMNS);
        for entry in &self.entries {
            table.row([
                rfc3339(entry.unix_ms).into(),
                (&entry.who).into(),
                (&entry.what).into(),
                (&entry.detail).into(),
                entry.sequence.to_string().into(),
            ]);
        }
        table.render_or("The audit log is empty.", style)
    }

    fn names(&self) -> Vec<String> {
        let all = self.entries.iter();
        all.map(|entry| entry.sequence.to_string()).collect()
    }
}

impl Show for ListArtifactsResponse {
    fn table(&self, style: &Style) -> String {
        const COLUMNS: &[Column] = &[
            Column::new("NAME"),
            Column::new("KIND"),
            Column::new("SIZE"),
            Column::text("PACKAGE OR IMAGES"),
            Column::new("VERSION"),
            Column::wide("ARCHITECTURE"),
            Column::wide("DIGEST"),
            Column::wide("RELEASES"),
        ];
        let mut table = Table::new(COLUMNS);
        for one in &self.artifacts {
            let content = if one.images.is_empty() || one.pushed.is_some() {
                one.package.clone()
            } else {
                one.images.join(", ")
            };
            table.row([
                (&one.name).into(),
                json::artifact_kind_name(one.kind()).into(),
                bytes(one.size).into(),
                content.into(),
                (&one.version).into(),
                (&one.architecture).into(),
                (&one.digest).into(),
                one.releases.join(", ").into(),
            ]);
        }
        table.render_or("No artifacts. Add some: quorate artifacts add PATH", style)
    }

    fn names(&self) -> Vec<String> {
        self.artifacts.iter().map(|one| one.name.clone()).collect()
    }
}
