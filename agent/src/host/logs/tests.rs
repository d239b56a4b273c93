use super::*;
use crate::paths::Paths;
use crate::testing::temp_root::{temp_paths, write_private};
use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

const ETCD: &str = "kube-system_etcd-cp1_0123abcd/etcd";

struct Host {
    _folder: tempfile::TempDir,
    paths: Paths,
}

impl Host {
    fn new() -> Self {
        let (_folder, paths) = temp_paths();
        Host { _folder, paths }
    }

    /// Appends records such as "F text" to a log file.
    fn write(&self, folder: &str, name: &str, records: &[&str]) -> PathBuf {
        let folder = self.paths.at("/var/log/pods").join(folder);
        fs::create_dir_all(&folder).unwrap();
        let path = folder.join(name);
        let mut file = File::options();
        let mut file = file.append(true).create(true).open(&path).unwrap();
        for record in records {
            writeln!(file, "2026-01-01T01:00:00.123456789+01:00 stderr {record}").unwrap();
        }
        path
    }

    fn etcd(&self, attempt: Attempt, range: Range<'_>) -> Page {
        container(&self.paths, Container::system("etcd"), attempt, range).unwrap()
    }
}

#[test]
fn container_lines_are_joined_redacted_and_escaped() {
    let host = Host::new();
    let records = ["F old", "P pass", "F word=x", "F \x1b[2Jred\u{9b}"];
    host.write(ETCD, "0.log", &records);
    let page = host.etcd(Attempt::Newest, Range::Last(2));
    assert_eq!(page.lines[0].unix_ms, 1_767_225_600_123);
    assert!(!page.truncated);
    assert_eq!(page.texts(), ["password=[redacted]", r"\u{1b}[2Jred\u{9b}"]);
}

#[test]
fn attempts_are_ordered_by_pod_and_number() {
    let host = Host::new();
    let replaced = host.write("kube-system_etcd-cp1_ffff/etcd", "30.log", &["F replaced"]);
    let earlier = SystemTime::now() - Duration::from_secs(60);
    File::open(replaced).unwrap().set_modified(earlier).unwrap();
    host.write(ETCD, "10.log", &[]);
    host.write(ETCD, "9.log", &["F crashed"]);
    host.write("kube-system_etcd-backup_1-2/etcd", "0.log", &["F backup"]);
    assert!(host.etcd(Attempt::Newest, Range::Last(5)).lines.is_empty());
    let previous = host.etcd(Attempt::Previous, Range::Last(5));
    assert_eq!(previous.texts(), ["crashed"]);
    let proxy = Container::system("kube-proxy");
    let absent = container(&host.paths, proxy, Attempt::Newest, Range::Last(5));
    assert_eq!(absent.unwrap_err().code, "log-absent");
}

#[test]
fn an_applications_pod_is_found_by_its_whole_name_and_loses_its_colors() {
    let host = Host::new();
    host.write("wiki_db_1-2/main", "0.log", &["F \x1b[1;32mup\x1b[0m"]);
    host.write("wiki_db-backup_3-4/main", "1.log", &["F other"]);
    let db = Container {
        namespace: "wiki",
        pod: "db",
        name: "main",
        is_prefix: false,
    };
    let page = container(&host.paths, db, Attempt::Newest, Range::Last(5));
    assert_eq!(page.unwrap().texts(), ["up"]);
    assert!(container(&host.paths, db, Attempt::Previous, Range::Last(5)).is_err());
}

#[test]
fn a_cursor_follows_rotations_and_restarts() {
    let host = Host::new();
    let path = host.write(ETCD, "0.log", &["F before"]);
    let mut cursor = host.etcd(Attempt::Newest, Range::Last(0)).cursor;
    host.write(ETCD, "0.log", &["F one"]);
    fs::rename(&path, path.with_extension("log.20260101-000000")).unwrap();
    host.write(ETCD, "0.log", &["F two"]);
    host.write(ETCD, "1.log", &["F three"]);
    let mut seen = Vec::new();
    for _ in 0..5 {
        let page = host.etcd(Attempt::Newest, Range::After(&cursor));
        cursor = page.cursor.clone();
        seen.extend(page.texts());
    }
    assert_eq!(seen, ["one", "two", "three"]);
}

#[test]
fn a_page_is_bounded_and_keeps_the_newest_lines() {
    let host = Host::new();
    let long = format!("F {}", "ä".repeat(2_500));
    host.write(ETCD, "0.log", &[long.as_str(); 500]);
    host.write(ETCD, "0.log", &["F last"]);
    let page = host.etcd(Attempt::Newest, Range::Last(usize::MAX));
    assert!(page.truncated);
    let texts = page.texts();
    assert!(texts.concat().len() <= MAX_BYTES);
    assert!(texts[0].ends_with("ä [cut]"));
    assert_eq!(texts.last().unwrap(), "last");
}

#[test]
fn the_log_folder_of_the_kubelet_is_used() {
    let host = Host::new();
    host.write(&format!("moved/{ETCD}"), "0.log", &["F found"]);
    let configuration = "kind: KubeletConfiguration\npodLogsDir: /var/log/pods/moved\n";
    write_private(&host.paths, "/var/lib/kubelet/config.yaml", configuration);
    let page = host.etcd(Attempt::Newest, Range::Last(1));
    assert_eq!(page.texts(), ["found"]);
}

#[test]
fn journal_entries_are_text_or_bytes() {
    let mut builder = PageBuilder::new(Range::Last(10));
    for line in [
        r#"{"__CURSOR":"s=1","__REALTIME_TIMESTAMP":"5000","MESSAGE":"a\ntoken=b"}"#,
        "Journal file is truncated, ignoring file.",
        r#"{"__CURSOR":"s=2","__REALTIME_TIMESTAMP":"6000","MESSAGE":[7,99]}"#,
    ] {
        journal::add_entry(&mut builder, line);
    }
    let page = builder.page;
    assert_eq!((page.cursor.as_str(), page.lines[0].unix_ms), ("s=2", 5));
    assert_eq!(page.texts(), ["a", "token=[redacted]", r"\u{7}c"]);
}
