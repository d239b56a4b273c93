//! Plays diagnoses minute by minute, with a delay of four minutes.

use super::*;
use crate::diagnosis::{Diagnosis, Finding};
use crate::model::{NodeName, Reading, Time};
use quorate_proto::check::passed;
use quorate_proto::v1::{CheckName, Code, Health, Problem};

const MINUTE_MS: u64 = 60_000;

/// What the diagnosis has in a minute.
fn findings(letter: char) -> Vec<Finding> {
    let problem = |code, what: &str| Problem::new(code, what).at("wiki/data");
    let of_cluster = |found| Finding::new(None, found);
    let of_node = |found| Finding::new(Some(NodeName("n1".into())), found);
    let down = || of_cluster(problem(Code::CrashLoop, "down").fatal(CheckName::Addons));
    let link = CheckName::Entrance.of("link");
    let dead_link = || of_cluster(problem(Code::EntranceNoPods, "link").warning(link.clone()));
    let away = || of_node(problem(Code::AgentAway, "away").fatal(CheckName::Agent));
    let disk = || of_node(problem(Code::DiskFilling, "disk").warning(CheckName::DiskSpace));
    let volume = |subject: &str| CheckName::Volumes.of(subject);
    match letter.to_ascii_lowercase() {
        '.' | '?' | 's' => vec![],
        'o' => vec![of_cluster(passed(CheckName::Addons)), away()],
        'd' => vec![down()],
        'e' => vec![down(), dead_link()],
        'k' => vec![dead_link()],
        'u' => vec![of_cluster(problem(Code::Untried, "").warning(link.clone()))],
        'a' => vec![away()],
        'w' => vec![away(), down()],
        'f' => vec![disk()],
        '2' => vec![down(), disk()],
        'l' => vec![of_cluster(
            problem(Code::VolumeDiskLow, "low").warning(volume("low")),
        )],
        'v' => vec![of_cluster(
            problem(Code::VolumeFull, "full").fatal(volume("full")),
        )],
        'b' => vec![of_cluster(
            problem(Code::BackupLocation, "backup").warning(CheckName::Backups),
        )],
        'c' => vec![of_cluster(
            problem(Code::HttpsExpiring, "https").warning(CheckName::HTTPS),
        )],
        'x' => vec![of_cluster(
            problem(Code::LicenceExpiring, "licence").warning(CheckName::Licence),
        )],
        'y' => vec![of_cluster(
            problem(Code::LicenceExpiring, "it expired").warning(CheckName::Licence),
        )],
        'm' => vec![of_node(
            problem(Code::Certificate, "crt expires").warning(CheckName::Certificate.of("a")),
        )],
        'n' => vec![of_node(
            problem(Code::Certificate, "crt expired").warning(CheckName::Certificate.of("a")),
        )],
        'h' => vec![of_cluster(
            problem(Code::VolumeBackupsOff, "advice").warning(volume("off")),
        )],
        other => panic!("{other}"),
    }
}

/// Each letter is a minute, in upper case during planned work. In `?` the health is unknown, in `s` the cluster is stopped, and `|`
/// changes the leader. In `_` nobody looks. Returns each message as `MINUTE:+BEGUN-ENDED`.
fn told(minutes: &str) -> String {
    let (mut watch, mut open, mut messages) = (Watch::default(), Vec::new(), Vec::new());
    let mut minute = 0;
    for letter in minutes.chars() {
        if letter == '|' {
            watch = Watch::default();
            continue;
        }
        if letter == '_' {
            minute += 1;
            continue;
        }
        let health = if letter == '?' {
            Health::Unknown
        } else {
            Health::Degraded
        };
        let mut diagnosis = Diagnosis::of(health, findings(letter));
        diagnosis.is_expected_to_work = letter != 's';
        if letter == 'w' {
            let cause = findings('a').remove(0).id;
            for finding in diagnosis.checks.iter_mut().filter(|it| it.id != cause) {
                finding.caused_by = Some(cause.clone());
            }
        }
        let look = Look {
            cluster: "wiki",
            diagnosis: &diagnosis,
            is_changing: letter.is_ascii_uppercase(),
            is_backing_up: false,
            now: Reading {
                wall: Time(minute * MINUTE_MS),
                running_ms: minute * MINUTE_MS,
                set_back_ms: 0,
            },
            delay_ms: 4 * MINUTE_MS,
        };
        let events = watch.next(&mut open, look).into_iter().map(|it| {
            let sign = if it.ended.is_some() { '-' } else { '+' };
            format!("{sign}{}", it.incident.problem.what)
        });
        let message = String::from_iter(events);
        messages.extend((!message.is_empty()).then(|| format!("{minute}:{message}")));
        minute += 1;
    }
    messages.join(" ")
}

#[test]
fn a_cause_is_told_once_when_it_has_lasted_and_once_when_it_has_ended() {
    for (case, minutes, expected) in [
        ("the application", "dddddddddd.........", "4:+down 14:-down"),
        ("a backup", "bbbbb.....", "4:+backup 9:-backup"),
        ("a disk", "fffff.....", "4:+disk 9:-disk"),
        ("a certificate", "ccccc.....", "4:+https 9:-https"),
        ("the licence", "xxxxx.....", "4:+licence 9:-licence"),
        ("rare looks", "d_____d", "6:+down"),
        ("advice", "hhhhhhhhhh", ""),
        ("short faults", "ddd....ddd......", ""),
        ("flapping", "d.d.d..d...d.....", "4:+down 16:-down"),
        (
            "a second incident",
            "ddddd.....ddddd",
            "4:+down 9:-down 14:+down",
        ),
        ("an effect", "eeeeeeee.....", "4:+down 12:-down"),
        (
            "an effect that outlasts its cause",
            "eeeeekkkkk",
            "4:+down 9:+link-down",
        ),
        (
            "a node that takes the application with it",
            "wwwwwwwwwwww|wwwwww",
            "4:+away",
        ),
        (
            "an outage beside an open cause",
            "oooooowwwwww",
            "4:+away 10:+down",
        ),
        ("one moment", "dd222f.....", "4:+down+disk 9:-down-disk"),
        (
            "a warning that turns fatal",
            "lllllvvvvvlllll.....",
            "4:+low 9:+full 14:-full 19:-low",
        ),
        (
            "a failure that eases",
            "vvvvvllllllll.....",
            "4:+full 9:+low-full 17:-low",
        ),
        ("both in turn", "vlvlvlvlv.....", "4:+full 13:-full"),
    ] {
        assert_eq!(told(minutes), expected, "{case}");
    }
}

#[test]
fn what_was_told_as_expiring_is_told_once_more_when_it_has_expired() {
    assert_eq!(
        told("xxxxxxyy|yyyyy....."),
        "4:+licence 6:+it expired 17:-it expired"
    );
    assert_eq!(told("mmmmmmnnmn"), "4:+crt expires 6:+crt expired");
    assert_eq!(told("xxyyyyyy"), "4:+it expired");
}

#[test]
fn what_is_unknown_has_not_ended() {
    for (case, minutes, expected) in [
        (
            "a new leader",
            "ddddd|??????dddddd.....",
            "4:+down 21:-down",
        ),
        (
            "an end under a new leader",
            "ddddd..|.....",
            "4:+down 11:-down",
        ),
        ("a new leader that has seen little", "ddd|ddd.....", ""),
        ("a silent node", "fffffaaaaaaaa", "4:+disk 9:+away"),
        (
            "a silent node may hide the application",
            "dddddaaaaaaaa",
            "4:+down 9:+away",
        ),
        (
            "another node sees the application",
            "dddddooooo",
            "4:+down 9:+away-down",
        ),
        ("an untried link", "kkkkkuuuuuuuu", "4:+link"),
        ("a link that was never tried", "uuuuuuuu", ""),
        (
            "a stopped cluster",
            "dddddssssssss.....",
            "4:+down 17:-down",
        ),
    ] {
        assert_eq!(told(minutes), expected, "{case}");
    }
}

#[test]
fn planned_work_excuses_a_finding_for_a_limited_time() {
    assert_eq!(told("DDDDDDDDDDdd....."), "");
    assert_eq!(told("DDDDDDDDDDdddd"), "13:+down");
    assert_eq!(told(&"D".repeat(40)), "33:+down");
}

fn event(problem: Problem, ended: Option<Time>) -> Event {
    let finding = Finding::new(None, problem.fatal(CheckName::Addons));
    let incident = Incident {
        cluster: "wiki".into(),
        topic: Topic::of(&finding),
        problem: symptoms::outward(&finding),
        since: Time(MINUTE_MS),
    };
    Event { incident, ended }
}

#[test]
fn a_letter_has_the_next_step_and_the_console_but_no_log_and_no_line_break_in_its_subject() {
    let crash = Problem::new(Code::CrashLoop, "web\r\nBcc: x@example.com\u{1b}")
        .because("password=hunter2");
    let letter = Letter::of(&[event(crash.next("look"), None)], "https://n1:7445");
    assert_eq!(
        letter.subject,
        "[wiki] Failing: web; Bcc: x@example.com\\u{1b}"
    );
    assert!(letter.body.contains("  Next: look\n"), "{letter:?}");
    assert!(
        letter.body.contains("Console: https://n1:7445\n"),
        "{letter:?}"
    );
    assert!(!letter.body.contains("hunter2"), "{letter:?}");
}

#[test]
fn a_late_letter_leads_with_what_is_still_open() {
    let problem = |what: &str| Problem::new(Code::PodCannotStart, what);
    let events = [
        event(problem("old"), None),
        event(problem("old"), Some(Time(9 * MINUTE_MS))),
        event(problem("new"), None),
    ];
    let letter = Letter::of(&events, "");
    assert_eq!(letter.subject, "[wiki] Failing: new (and 1 more)");
    assert_eq!(letter.body.matches(": old").count(), 1, "{letter:?}");
    assert!(letter.body.contains("Resolved: old"), "{letter:?}");
}

#[test]
fn a_failing_channel_is_tried_for_days_and_then_keeps_only_its_failure() {
    let failed = || Attempt::Failed(Problem::default());
    let mut outbox = Outbox::default();
    outbox.add(&vec![event(Problem::default(), None); 1_000]);
    assert_eq!(outbox.waiting.len(), 200);
    let (mut now, mut attempts) = (Time(0), 0);
    while !outbox.waiting.is_empty() {
        if outbox.is_due(now) {
            outbox.record_sending(failed(), now);
            attempts += 1;
        }
        now = now.plus(15_000);
    }
    assert_eq!((attempts, now.0 / (24 * 60 * MINUTE_MS)), (500, 3));
    assert!(outbox.failure.is_some());

    outbox.add(&[event(Problem::default(), None)]);
    assert!(outbox.is_due(now));
    outbox.record_sending(Attempt::Delivered, now);
    assert_eq!(
        (outbox.waiting.len(), outbox.failure, outbox.delivered),
        (0, None, Some(now))
    );
}

#[test]
fn a_message_that_some_recipients_have_is_not_repeated_but_its_failure_stays() {
    let mut outbox = Outbox::default();
    outbox.add(&[event(Problem::default(), None)]);
    outbox.record_sending(Attempt::Partly(Problem::default()), Time(0));
    assert!(outbox.waiting.is_empty() && outbox.failure.is_some());
}
