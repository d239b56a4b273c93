//! Simple lists: tokens, snapshots, issued certificates, the audit log and artifacts.

use super::Show;
use crate::failure::problem_lines;
use quorate_proto::v1::{
    CredentialState, ListArtifactsResponse, ListAuditResponse, ListCertificatesResponse,
    ListCoordinatorsResponse, ListSnapshotsResponse, ListTokensResponse, SnapshotLine,
    VerifySnapshotResponse,
};
use quorate_text::units::{bytes, ms, rfc3339};
use quorate_text::{Cell, Style, Table, Tone, clean, json, one_line};

impl Show for ListTokensResponse {
    fn table(&self, style: &Style) -> String {
        Table::of(&self.tokens)
            .column("ID", |token| &token.id)
            .column("STATE", |token| Cell::state(&token.state))
            .column("NODE", |token| match (token.node.as_str(), token.count) {
                _ if !token.push.is_empty() => format!("none (pushes {})", token.push),
                ("", 0 | 1) => "any".to_owned(),
                ("", count) => format!("any {count}"),
                (node, _) => node.to_owned(),
            })
            .column("EXPIRES", |token| style.when(ms(token.expires_unix)))
            .column("USED BY", |token| &token.used_by)
            .wide("CREATED", |token| rfc3339(ms(token.created_unix)))
            .wide("EXPIRES AT", |token| rfc3339(ms(token.expires_unix)))
            .wide("JOINS", |token| match token.cluster.as_str() {
                "" => String::new(),
                cluster => format!("{cluster} as {}", token.roles.join(",")),
            })
            .column("CREATED BY", |token| &token.created_by)
            .render_or("No tokens. Create one: quorate token create", style)
    }

    fn names(&self) -> Vec<String> {
        self.tokens.iter().map(|token| token.id.clone()).collect()
    }
}

impl Show for ListCoordinatorsResponse {
    fn table(&self, style: &Style) -> String {
        let table = Table::of(&self.coordinators)
            .column("NODE", |one| &one.node)
            .column("STATE", |one| Cell::state(&one.state))
            .column("ADDRESS", |one| &one.address)
            .column("VERSION", |one| &one.version)
            .text("DETAIL", |one| &one.detail);
        let store = match self.store.as_str() {
            "local" => "on the coordinator's disk",
            "etcd" => "in the coordinators' own etcd",
            _ => "in an external etcd",
        };
        let summary = format!(
            "The state is {store}. {} may fail.",
            super::count(self.tolerates as usize, "coordinator", "coordinators")
        );
        let mut text = format!("{}\n{summary}\n", table.render(style));
        // These problems follow in full.
        let abridged = Vec::from_iter(
            self.coordinators
                .iter()
                .filter_map(|one| one.problem_warning()),
        );
        for warning in &self.warnings {
            if !abridged.contains(warning) {
                text += &format!("warning: {}\n", one_line(warning));
            }
        }
        for one in &self.coordinators {
            if let Some(problem) = &one.problem {
                let lines = problem_lines(problem, "    ", style);
                text += &format!("{} {}: {lines}", style.symbol(Tone::Bad), clean(&one.node));
            }
        }
        text
    }

    fn names(&self) -> Vec<String> {
        self.coordinators.iter().map(|it| it.node.clone()).collect()
    }
}

impl Show for VerifySnapshotResponse {
    fn table(&self, style: &Style) -> String {
        let objects = Vec::from_iter(&self.objects);
        let table = Table::of(&objects)
            .column("RESOURCE", |(resource, _)| resource)
            .column("OBJECTS", |(_, count)| count.to_string());
        let total = self
            .objects
            .values()
            .fold(0_u64, |sum, it| sum.saturating_add(*it));
        let id = clean(&self.snapshot);
        let cluster = clean(&self.cluster);
        let node = clean(&self.node);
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
                text += "It has only those images of charts and applications that are among the artifacts.\n";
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
        let info = |line: &SnapshotLine| line.snapshot.clone().unwrap_or_default();
        Table::of(&self.snapshots)
            .column("CLUSTER", |line| &line.cluster)
            .column("ID", |line| info(line).id)
            .column("CREATED", |line| style.when(info(line).taken_unix_ms))
            .column("NODE", |line| match line.connected {
                true => line.node.clone(),
                false => format!("{} (disconnected)", line.node),
            })
            .column("SIZE", |line| bytes(info(line).bytes))
            .column("REVISION", |line| info(line).revision.to_string())
            .path("FILE", |line| info(line).location)
            .wide("ETCD", |line| info(line).etcd_version)
            .wide("CREATED AT", |line| rfc3339(info(line).taken_unix_ms))
            .wide("SHA-256", |line| info(line).sha256)
            .render_or("No snapshots. Create one: quorate snapshot create", style)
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
        Table::of(&self.certificates)
            .column("IDENTITY", |one| &one.identity)
            .column("STATE", |one| {
                let has_expired = ms(one.expires_unix) <= style.now_ms;
                Cell::state(CredentialState::of(one.revoked, has_expired).to_string())
            })
            .column("EXPIRES", |one| style.when(ms(one.expires_unix)))
            .column("SERIAL", |one| &one.serial)
            .wide("ISSUED AT", |one| rfc3339(ms(one.issued_unix)))
            .wide("EXPIRES AT", |one| rfc3339(ms(one.expires_unix)))
            .render_or("No certificates have been issued.", style)
    }

    fn names(&self) -> Vec<String> {
        let all = self.certificates.iter();
        all.map(|one| one.serial.clone()).collect()
    }
}

impl Show for ListAuditResponse {
    fn table(&self, style: &Style) -> String {
        Table::of(&self.entries)
            .column("TIME", |entry| rfc3339(entry.unix_ms))
            .column("USER", |entry| &entry.who)
            .column("ACTION", |entry| &entry.what)
            .text("DETAIL", |entry| &entry.detail)
            .wide("SEQUENCE", |entry| entry.sequence.to_string())
            .render_or("The audit log is empty.", style)
    }

    fn names(&self) -> Vec<String> {
        let all = self.entries.iter();
        all.map(|entry| entry.sequence.to_string()).collect()
    }
}

impl Show for ListArtifactsResponse {
    fn table(&self, style: &Style) -> String {
        Table::of(&self.artifacts)
            .column("NAME", |one| &one.name)
            .column("KIND", |one| json::artifact_kind_name(one.kind()))
            .column("SIZE", |one| bytes(one.size))
            .text("PACKAGE OR IMAGES", |one| match one.pushed {
                None if !one.images.is_empty() => one.images.join(", "),
                Some(_) | None => one.package.clone(),
            })
            .column("VERSION", |one| &one.version)
            .wide("ARCHITECTURE", |one| &one.architecture)
            .wide("DIGEST", |one| &one.digest)
            .wide("RELEASES", |one| one.releases.join(", "))
            .render_or("No artifacts. Add some: quorate artifacts add PATH", style)
    }

    fn names(&self) -> Vec<String> {
        self.artifacts.iter().map(|one| one.name.clone()).collect()
    }
}
