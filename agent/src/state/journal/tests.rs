//! Tests recovery from a crash at each point, and that the journal's size is bounded.

use super::*;
use crate::testing::fixtures::order_id as id;
use crate::testing::temp_root::temp_paths;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Check, ExportJoinMaterial, OrderStatus};

const HOUR_MS: i64 = 3600 * 1000;

struct Fixture {
    _folder: tempfile::TempDir,
    paths: Paths,
}

/// An open, empty journal.
fn empty() -> (Fixture, Journal) {
    let (_folder, paths) = temp_paths();
    let journal = Journal::open(&paths).expect("opened").journal;
    (Fixture { _folder, paths }, journal)
}

fn order(number: u32) -> Order {
    Order {
        id: id(number),
        epoch: u64::from(number),
        action: Some(Action::Check(Check::default())),
        ..Order::default()
    }
}

fn result(number: u32) -> OrderResult {
    OrderResult {
        id: id(number),
        status: OrderStatus::Succeeded as i32,
        ..OrderResult::default()
    }
}

impl Fixture {
    fn open(&self) -> Opened {
        Journal::open(&self.paths).expect("opened")
    }

    fn file(&self, number: u32) -> PathBuf {
        path_of(&self.paths.journal(), &id(number))
    }

    fn quarantined(&self) -> usize {
        let names = fs::read_dir(self.paths.journal()).expect("listing");
        names
            .flatten()
            .filter(|file| file.file_name().to_string_lossy().contains("damaged"))
            .count()
    }

    /// Backdates the acknowledgement of an order by `hours`.
    fn aged(&self, number: u32, hours: i64) {
        let mut entry = read(&self.paths, &id(number))
            .expect("read")
            .expect("there");
        entry.acknowledged = Some(now_ms() - hours * HOUR_MS);
        write(&self.paths.journal(), &entry).expect("written");
    }
}

/// An open journal that has accepted order 1.
fn with_one_order() -> (Fixture, Journal) {
    let (fixture, mut journal) = empty();
    journal.accept(order(1), false).expect("accepted");
    (fixture, journal)
}

#[test]
fn each_state_survives_a_restart() {
    let (fixture, mut journal) = empty();
    for number in 1..=4 {
        journal
            .accept(order(number), number == 2)
            .expect("accepted");
    }
    journal.set_running(&id(2), "u").expect("running");
    for number in [3, 4] {
        journal.finish(result(number)).expect("finished");
    }
    journal.acknowledge(&id(4)).expect("acknowledged");

    let opened = fixture.open();
    let mut journal = opened.journal;
    assert_eq!(opened.fence.epoch, 4);
    assert!(opened.problems.is_empty());
    assert_eq!(journal.unfinished(), [id(1), id(2)]);
    assert_eq!(journal.unacknowledged(), [id(3)]);
    let running = journal.get(&id(2)).expect("read").expect("there");
    assert_eq!((running.sealed, running.attempts), (true, 1));
    assert_eq!(journal.result(&id(4)), Some(result(4)));
    assert_eq!(journal.result(&id(1)), None);
    assert_eq!(unfinished(&fixture.paths).expect("listed"), [id(1), id(2)]);
}

#[test]
fn a_result_written_by_the_executor_is_read() {
    let (fixture, mut journal) = with_one_order();
    let entry = journal.set_running(&id(1), "u").expect("running");
    write_result(&fixture.paths, &entry, result(1)).expect("written");
    journal.finish(result(1)).expect("the same result");
    assert_eq!(journal.unacknowledged(), [id(1)]);
    let opened = fixture.open();
    assert_eq!(opened.journal.unacknowledged(), [id(1)]);
}

#[test]
fn damaged_files_are_quarantined_and_reported() {
    for damage in [&b""[..], b"{", b"\0\0\0\0", b"{\"order\":{}}", b"[]"] {
        let (fixture, mut journal) = with_one_order();
        journal.accept(order(2), false).expect("accepted");
        fs::write(fixture.file(1), damage).expect("damaged");
        let opened = fixture.open();
        assert_eq!(opened.problems.len(), 1, "{damage:?}");
        assert_eq!(opened.journal.unfinished(), [id(2)]);
        assert_eq!(fixture.quarantined(), 1);
        assert!(!fixture.file(1).exists());
    }
}

#[test]
fn a_file_damaged_after_opening_is_quarantined() {
    let (fixture, mut journal) = with_one_order();
    fs::write(fixture.file(1), b"{").expect("damaged");
    assert_eq!(journal.get(&id(1)).expect("no failure"), None);
    assert!(journal.unfinished().is_empty());
    assert_eq!(fixture.quarantined(), 1);
    journal.accept(order(1), false).expect("accepted again");
    assert_eq!(journal.unfinished(), [id(1)]);
}

#[test]
fn a_file_with_the_wrong_order_id_is_rejected() {
    let (fixture, _journal) = with_one_order();
    fs::rename(fixture.file(1), fixture.file(2)).expect("renamed");
    let opened = fixture.open();
    assert_eq!(opened.problems.len(), 1);
    assert!(opened.journal.unfinished().is_empty());
}

#[test]
fn an_interrupted_write_is_cleaned_up() {
    let (fixture, _journal) = with_one_order();
    let rest = fixture.paths.journal().join(".quorate-x1y2");
    fs::write(&rest, b"{\"ord").expect("written");
    let opened = fixture.open();
    assert!(opened.problems.is_empty());
    assert_eq!(opened.journal.unfinished(), [id(1)]);
    assert!(!rest.exists());
}

#[test]
fn results_are_kept_for_a_week_after_acknowledgement() {
    let (fixture, mut journal) = empty();
    for number in 1..=3 {
        journal.accept(order(number), false).expect("accepted");
        journal.finish(result(number)).expect("finished");
    }
    fixture.aged(1, 7 * 24 + 1);
    fixture.aged(2, 7 * 24 - 1);
    let mut journal = fixture.open().journal;
    assert_eq!(journal.result(&id(1)), None);
    assert_eq!(journal.result(&id(2)), Some(result(2)));
    assert_eq!(journal.result(&id(3)), Some(result(3)));
}

#[test]
fn a_full_journal_never_drops_an_unacknowledged_result() {
    let (_fixture, mut journal) = empty();
    let limit = u32::try_from(MAX_ENTRIES).expect("small");
    for number in 1..=limit {
        journal.accept(order(number), false).expect("accepted");
        journal.finish(result(number)).expect("finished");
    }
    let problem = journal.accept(order(limit + 1), false).expect_err("full");
    assert_eq!(problem.code, "journal-full");
    journal.acknowledge(&id(7)).expect("acknowledged");
    journal.accept(order(limit + 1), false).expect("room again");
    assert_eq!(journal.result(&id(7)), None);
    assert_eq!(journal.unacknowledged().len(), MAX_ENTRIES - 1);
}

#[test]
fn a_sealed_result_is_not_resent() {
    let (fixture, mut journal) = empty();
    let mut export = order(1);
    export.action = Some(Action::ExportJoinMaterial(ExportJoinMaterial::default()));
    journal.accept(export, false).expect("accepted");
    journal.finish(result(1)).expect("finished");
    assert!(journal.unacknowledged().is_empty());
    assert!(fixture.open().journal.unacknowledged().is_empty());
}

#[test]
fn a_result_that_could_not_be_written_is_sent_and_stored_later() {
    let (fixture, mut journal) = with_one_order();
    let mut finished = journal.get(&id(1)).expect("read").expect("there");
    finished.state = State::Finished {
        result: Box::new(result(1)),
    };
    journal.keep_in_memory(&finished, result(1));
    assert_eq!(fixture.open().journal.unfinished(), [id(1)]);
    assert_eq!(journal.unacknowledged(), [id(1)]);
    assert_eq!(journal.result(&id(1)), Some(result(1)));
    journal.acknowledge(&id(1)).expect("now it is written");
    assert_eq!(fixture.open().journal.result(&id(1)), Some(result(1)));
}

#[test]
fn a_read_error_does_not_quarantine_the_file() {
    let (fixture, mut journal) = with_one_order();
    // A directory makes the read fail even for root, without damaging the entry.
    fs::rename(fixture.file(1), fixture.paths.state().join("kept")).expect("moved");
    fs::create_dir(fixture.file(1)).expect("folder");
    assert!(journal.get(&id(1)).is_err());
    assert!(Journal::open(&fixture.paths).is_err());
    fs::remove_dir(fixture.file(1)).expect("removed");
    fs::rename(fixture.paths.state().join("kept"), fixture.file(1)).expect("back");
    assert!(journal.get(&id(1)).expect("read").is_some());
    assert_eq!(fixture.quarantined(), 0);
}

#[test]
fn invalid_ids_are_rejected() {
    let (fixture, _journal) = empty();
    assert!(read(&fixture.paths, "../../marks").is_err());
}
