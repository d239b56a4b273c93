//! Tests that advice names the console's buttons, also for the problems that are added later.

use super::table::{FOR_ALL, FOR_CUSTOMERS, IN_PLANS, REMEDIES, Row};
use super::terminal::names_command;
use super::*;
use crate::application::remedy;
use quorate_pki::Role;
use quorate_proto::v1::Code;
use quorate_state::node_index::NodePlacement;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The commands whose work a button does.
const BUTTONED: [&str; 14] = [
    "application",
    "certificates renew",
    "logs",
    "node list",
    "node reboot",
    "node remove",
    "node replace",
    "node uncordon",
    "operation",
    "snapshot create",
    "support-bundle",
    "volume backup",
    "volume list",
    "volume restore",
];
/// The advice of these problems names such a command. They answer requests that only the command line makes, or need an option that only it has.
const WITHOUT_BUTTON: [Code; 8] = [
    Code::AddressLost,
    Code::InvalidName,
    Code::NodeOccupied,
    Code::OtherCluster,
    Code::RefusedChange,
    Code::RefusedOfNode,
    Code::RefusedRepair,
    Code::SnapshotDamaged,
];

/// The node `n1` is in the cluster `wiki`.
async fn shown(
    address: &str,
    role: Role,
    is_application: bool,
    problem: &Problem,
    repair: Option<&str>,
) -> String {
    let placement = NodePlacement {
        cluster: "wiki".to_owned(),
        ..NodePlacement::default()
    };
    let nodes = Arc::new([("n1".to_owned(), Arc::new(placement))].into());
    let application = is_application.then(|| "wiki".to_owned());
    let site = Site::new(&address.parse().unwrap(), role, application, nodes);
    let advice = site.enter(async { Advice::of(problem, repair) }).await;
    advice.unwrap().to_string()
}

async fn for_customer(problem: &Problem) -> String {
    shown("/clusters/wiki", Role::Admin, true, problem, None).await
}

fn rows_by_code() -> impl Iterator<Item = &'static (&'static [Code], Row)> {
    FOR_ALL.iter().chain(FOR_CUSTOMERS).chain(IN_PLANS)
}

#[tokio::test]
async fn a_customer_gets_a_link_and_an_operator_the_command_too() {
    let problem = Problem::new(Code::KubeletUnhealthy, "")
        .at("n1")
        .next("quorate logs n1 kubelet");
    let link = r#"<a href="/nodes/n1?log=kubelet#logs">Logs</a>"#;
    let page = for_customer(&problem).await;
    assert!(page.contains(link) && !page.contains("quorate"), "{page}");
    let page = shown("/clusters/wiki", Role::Admin, false, &problem, None).await;
    assert!(
        page.contains(link) && page.contains("</summary>quorate logs n1 kubelet"),
        "{page}"
    );
    let page = shown("/clusters/wiki", Role::Viewer, true, &problem, None).await;
    assert!(
        page.contains("<b>Logs</b>") && !page.contains("href"),
        "{page}"
    );
}

#[tokio::test]
async fn a_repair_on_a_nodes_page_is_for_that_node() {
    let problem = Problem::new(Code::Service, "")
        .at("n1")
        .next("quorate repair Service-kubelet");
    for (address, is_for_node) in [
        ("/nodes/n1", true),
        ("/clusters/wiki/checks?node=n1", true),
        ("/clusters/wiki", false),
    ] {
        let page = shown(
            address,
            Role::Admin,
            true,
            &problem,
            Some("Service-kubelet"),
        )
        .await;
        assert!(page.contains("/actions/repair?cluster=wiki&"), "{page}");
        assert_eq!(page.contains("node=n1"), is_for_node, "{page}");
    }
}

#[tokio::test]
async fn only_the_lines_for_a_terminal_are_replaced() {
    let next = format!("the change <stays>\n{}", remedy::REPAIR_OR_DISCARD);
    let page = for_customer(&Problem::new(Code::CrashLoop, "").next(next)).await;
    assert!(
        page.contains("the change &") && page.contains(">Discard</a>"),
        "{page}"
    );
    for own in [
        "quorate issues it by itself",
        "print a new one: quorate console",
    ] {
        let page = for_customer(&Problem::internal("").next(own)).await;
        assert!(page.contains(own), "{page}");
    }
}

#[tokio::test]
async fn a_customer_is_never_sent_to_kubectl_a_man_page_or_the_cluster_file() {
    for next in [
        "kubectl get pods",
        "man quorate-recovery",
        "correct the cluster file",
    ] {
        let page = for_customer(&Problem::unlisted("of-a-newer-release", "").next(next)).await;
        assert!(
            page.contains(">Support bundle</a>") && !page.contains(next),
            "{page}"
        );
    }
}

#[tokio::test]
async fn every_row_is_a_sentence_whose_buttons_an_admin_may_use() {
    let rows = rows_by_code()
        .map(|it| it.1)
        .chain(REMEDIES.iter().map(|it| it.1));
    let site = Site::new(&"/".parse().unwrap(), Role::Admin, None, Arc::default());
    let problem = Problem::default();
    let place = site.place_of(&problem, None);
    for Row { sentence, buttons } in rows {
        assert_eq!(sentence.matches("{}").count(), buttons.len(), "{sentence}");
        assert!(
            !is_for_terminal(sentence) || sentence.contains("accept-empty"),
            "{sentence}"
        );
        for button in buttons {
            assert!(button.link(&place).address.is_some(), "{button:?}");
        }
    }
    for (remedy, _) in REMEDIES {
        let page = for_customer(&Problem::new(Code::RefusedApplication, "").next(*remedy)).await;
        assert!(!is_for_terminal(&page), "{page}");
    }
}

fn sources(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let entry = entry.unwrap();
        match entry.path() {
            _ if entry.file_name().to_string_lossy().contains("test") => {}
            path if path.is_dir() => sources(&path, found),
            path if path.extension().is_some_and(|it| it == "rs") => found.push(path),
            _ => {}
        }
    }
}

/// Reads each `Problem::new(Code::Name, ..).next(..)` of the crates whose problems reach the console.
#[test]
fn a_problem_that_names_a_command_with_a_button_has_a_row() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut files = Vec::new();
    for name in [
        "../../agent",
        "../../proto",
        ".",
        "../engine",
        "../planner",
        "../setup",
        "../state",
    ] {
        sources(&root.join(name).join("src"), &mut files);
    }
    let known = rows_by_code().flat_map(|it| it.0).chain(&WITHOUT_BUTTON);
    let known = Vec::from_iter(known.map(|code| format!("Code::{code:?},")));
    let (mut seen, mut lacking) = (0, Vec::new());
    for file in files {
        let text = std::fs::read_to_string(&file).unwrap();
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        for rest in code.split("Problem::new(").skip(1) {
            let item = rest.split("\n}").next().unwrap();
            let statement = item.split(";\n").next().unwrap().trim_start();
            let next = statement.split_once(".next(").map_or("", |it| it.1);
            if !statement.starts_with("Code::") || !names_command(next, &BUTTONED) {
                continue;
            }
            seen += 1;
            if !known
                .iter()
                .any(|code| statement.starts_with(code.as_str()))
            {
                lacking.push(format!("{}: {statement}", file.display()));
            }
        }
    }
    assert!(seen > 30, "only {seen} problems were read");
    assert!(
        lacking.is_empty(),
        "add a row to console/advice/table.rs for:\n{}",
        lacking.join("\n")
    );
}
