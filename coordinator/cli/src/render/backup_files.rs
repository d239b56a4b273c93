//! The output of `quorate backups files`. Each file has a line of its own, so that no list is held in memory.

use super::Show;
use super::volumes::backups;
use crate::args::Format;
use quorate_proto::v1::{Problem, RestorePoint};
use quorate_setup::backup::source::volume::{File, FileKind, Losses};
use quorate_text::names::one_per_line;
use quorate_text::units::{bytes, rfc3339};
use quorate_text::{Style, clean, clean_lines, json, one_line, yaml};
use serde::Serialize;

/// A restore point, shown by its claims.
#[derive(Serialize)]
pub struct Claims(pub RestorePoint);

impl Show for Claims {
    fn table(&self, style: &Style) -> String {
        let Claims(point) = self;
        let heading = format!("Restore point {} of {}", point.id, point.cluster);
        let gaps = point.gaps.iter();
        let gaps = gaps.map(|gap| format!("The point is incomplete: {}\n", one_line(gap)));
        clean_lines([heading])
            + &backups(&point.volumes, "It has no data of volumes.", style)
            + &String::from_iter(gaps)
    }

    fn names(&self) -> Vec<String> {
        self.0.volumes.iter().map(|it| it.claim.clone()).collect()
    }
}

#[derive(Serialize)]
struct Document {
    path: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    path_hex: Option<String>,
    kind: String,
    bytes: u64,
    mode: u32,
    owner: u32,
    group: u32,
    modified_unix_ms: i64,
    link: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    link_hex: Option<String>,
}

impl Document {
    fn of(file: &File) -> Self {
        let unless_text = |name: &[u8]| str::from_utf8(name).is_err().then(|| hex::encode(name));
        Document {
            path: path(file),
            path_hex: unless_text(&file.path),
            kind: file.kind.to_string(),
            bytes: file.size,
            mode: file.mode,
            owner: file.owner,
            group: file.group,
            modified_unix_ms: file.modified_unix_ms,
            link: text(&file.link),
            link_hex: unless_text(&file.link),
        }
    }
}

/// What precedes the first file.
pub fn heading(format: Format) -> String {
    match format {
        Format::Table | Format::Wide => row(["MODE", "OWNER", "SIZE", "MODIFIED", "PATH"]),
        Format::Json | Format::Yaml | Format::Name => String::new(),
    }
}

pub fn line(file: &File, format: Format) -> Result<String, Problem> {
    let document = || json::document(&Document::of(file));
    Ok(match format {
        Format::Table => table_row(file, &bytes(file.size)),
        Format::Wide => table_row(file, &file.size.to_string()),
        Format::Json => json::line(&document()?),
        Format::Yaml => format!("---\n{}", yaml::to_yaml(&document()?)),
        Format::Name => clean_lines([path(file)]),
    })
}

/// The widths are fixed, because the later rows are not known yet.
fn row([mode, owner, size, modified, path]: [&str; 5]) -> String {
    format!("{mode:<10}  {owner:<11}  {size:>12}  {modified:<20}  {path}\n")
}

fn table_row(file: &File, size: &str) -> String {
    let owner = format!("{}:{}", file.owner, file.group);
    let modified = rfc3339(file.modified_unix_ms);
    let name = match file.link.is_empty() {
        true => path(file),
        false => format!("{} -> {}", path(file), text(&file.link)),
    };
    row([&mode(file), &owner, size, &modified, &clean(&name)])
}

/// As `ls -l` shows it.
fn mode(file: &File) -> String {
    let mut shown = String::from(match file.kind {
        FileKind::Directory => 'd',
        FileKind::File => '-',
        FileKind::Symlink => 'l',
        FileKind::Fifo => 'p',
    });
    let has = |bit: u32| file.mode & bit != 0;
    for (shift, special, letter) in [(6, 0o4000, 's'), (3, 0o2000, 's'), (0, 0o1000, 't')] {
        shown.push(if has(4 << shift) { 'r' } else { '-' });
        shown.push(if has(2 << shift) { 'w' } else { '-' });
        shown.push(match (has(special), has(1 << shift)) {
            (true, true) => letter,
            (true, false) => char::to_ascii_uppercase(&letter),
            (false, true) => 'x',
            (false, false) => '-',
        });
    }
    shown
}

fn path(file: &File) -> String {
    match file.path.is_empty() {
        true => ".".to_owned(),
        false => text(&file.path),
    }
}

/// A byte that is not UTF-8 becomes `\xNN`.
fn text(name: &[u8]) -> String {
    let chunks = name.utf8_chunks();
    let parts = chunks.map(|it| format!("{}{}", it.valid(), it.invalid().escape_ascii()));
    parts.collect()
}

/// The cause of a problem. It names at most `limit` files, each on a line.
pub fn lost_files(losses: &Losses, limit: usize) -> String {
    let named = &losses.files[..limit.min(losses.files.len())];
    let names = clean_lines(one_per_line(named, losses.count));
    format!("these files have lost content:\n{}", names.trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_text::escape::needs_escape;

    fn file(path: &[u8], kind: FileKind, mode: u32, link: &[u8]) -> File {
        File {
            path: path.to_vec(),
            kind,
            size: 2_048,
            mode,
            owner: 0,
            group: 1_001,
            modified_unix_ms: 1_795_225_380_000,
            link: link.to_vec(),
        }
    }

    #[test]
    fn a_table_reads_like_ls() {
        let files = [
            file(b"", FileKind::Directory, 0o3776, b""),
            file(b"a/b", FileKind::Symlink, 0o777, b"../c"),
        ];
        let lines = files.map(|it| line(&it, Format::Table).unwrap());
        assert_eq!(
            heading(Format::Table) + &lines.concat(),
            "MODE        OWNER                SIZE  MODIFIED              PATH\n\
             drwxrwsrwT  0:1001              2 KiB  2026-11-21T01:43:00Z  .\n\
             lrwxrwxrwx  0:1001              2 KiB  2026-11-21T01:43:00Z  a/b -> ../c\n"
        );
    }

    #[test]
    fn no_name_controls_the_terminal_or_breaks_its_line() {
        let name = b"a\x1b[2J\n\xff";
        let file = file(name, FileKind::Symlink, 0o777, name);
        for format in [Format::Table, Format::Wide, Format::Json, Format::Name] {
            let line = line(&file, format).unwrap();
            assert!(!line.trim_end().contains(needs_escape), "{line:?}");
            assert!(line.contains(r"\xff"), "{line:?}");
        }
        let json = line(&file, Format::Json).unwrap();
        assert!(json.contains(r#""path_hex":"611b5b324a0aff""#), "{json}");
    }

    #[test]
    fn lost_files_beyond_the_limit_are_counted() {
        let losses = Losses {
            files: vec!["a\nb".into(), "c".into()],
            count: 1_500,
        };
        assert_eq!(
            lost_files(&losses, 1),
            "these files have lost content:\na\\nb\nand 1499 more"
        );
    }
}
