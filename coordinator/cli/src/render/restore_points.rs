//! The output of `quorate backups list`.

use super::Show;
use quorate_proto::v1::{RestorePoint, SnapshotLine};
use quorate_text::units::{bytes, rfc3339};
use quorate_text::{Cell, Style, Table, Tone, clean, one_line};
use serde::Serialize;

pub const REHEARSAL: &str =
    "rehearsal: this is a copy that was restored from a backup, and it makes no backups";

#[derive(Serialize)]
pub struct RestorePoints {
    /// The points of a site follow each other, newest first.
    pub points: Vec<RestorePoint>,
    /// Their snapshots, in the same order.
    pub snapshots: Vec<SnapshotLine>,
    /// What the points take at the location. It is 0 if that is unknown.
    pub stored_bytes: u64,
}

impl Show for RestorePoints {
    fn table(&self, style: &Style) -> String {
        if self.points.is_empty() {
            return "No backups at this location. It must be the same as in the cluster file.\n"
                .to_owned();
        }
        let sites = self.points.chunk_by(|a, b| a.site == b.site);
        let tables = Vec::from_iter(sites.map(|points| of_site(points, style))).join("\n");
        match self.stored_bytes {
            0 => tables,
            stored => format!(
                "{tables}\nAll points take {} at the location.\n",
                bytes(stored)
            ),
        }
    }

    fn names(&self) -> Vec<String> {
        self.points.iter().map(|point| point.id.clone()).collect()
    }
}

fn site(point: &RestorePoint) -> String {
    match point.endpoint.as_str() {
        "" => format!("{}, from quorate 0.5.0 or earlier", point.cluster),
        endpoint => format!("{} at {endpoint}", point.cluster),
    }
}

fn of_site(points: &[RestorePoint], style: &Style) -> String {
    let when = |unix_ms: i64| match unix_ms {
        0 => String::new(),
        _ => style.when(unix_ms),
    };
    let state = |point: &RestorePoint| match point.complete {
        true => Cell::new(Tone::Good, "complete"),
        false => Cell::new(Tone::Warn, "incomplete"),
    };
    let table = Table::of(points)
        .column("ID", |it| &it.id)
        .column("CREATED", |it| when(it.created_unix_ms))
        .column("OLDEST DATA", |it| when(it.data_unix_ms))
        .optional("VERSION", |it| &it.application_version)
        .column("STATE", state)
        .column("SIZE", |it| bytes(it.bytes))
        .wide("CREATED AT", |it| rfc3339(it.created_unix_ms))
        .wide("GAPS", |it| one_line(&it.gaps.join("; ")).to_string())
        .wide("NOTES", |it| one_line(&it.notes.join("; ")));
    let newest = &points[0];
    let heading = clean(&format!("{} (site {})", site(newest), newest.site)).into_owned();
    let gaps = newest.gaps.iter();
    let gaps = gaps.map(|gap| format!("The newest point is incomplete: {}\n", one_line(gap)));
    let notes = newest.notes.iter();
    let notes = notes.map(|note| format!("Note on the newest point: {}\n", one_line(note)));
    format!(
        "{heading}\n{}{}",
        table.render(style),
        String::from_iter(gaps.chain(notes))
    )
}

/// One line by which a person tells a site's newest point from another's.
pub fn summary(point: &RestorePoint) -> String {
    let version = match point.application_version.as_str() {
        "" => String::new(),
        version => format!(", version {version}"),
    };
    let (time, size) = (rfc3339(point.created_unix_ms), bytes(point.bytes));
    format!("{}, taken at {time}{version}, {size}", site(point))
}
