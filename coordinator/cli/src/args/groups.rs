//! Lists the commands by task in `quorate --help`. clap has only one heading for them.

use clap::{Command, Subcommand};

const GROUPS: [(&str, &[&str]); 9] = [
    ("Prepare the machines", &["init", "token", "artifacts"]),
    (
        "Create or change a cluster",
        &["cluster", "plan", "apply", "adopt", "import", "kubeconfig"],
    ),
    (
        "See what is going on",
        &[
            "status",
            "check",
            "operation",
            "logs",
            "console",
            "notifications",
            "support-bundle",
        ],
    ),
    (
        "Maintain a cluster",
        &["node", "repair", "certificates", "endpoint", "member"],
    ),
    (
        "Prepare for a loss",
        &["snapshot", "volume", "backups", "drill"],
    ),
    (
        "Administer quorate",
        &["coordinator", "user", "audit", "serve", "uninstall"],
    ),
    ("Ship an application", &["installer", "application"]),
    ("Short forms", &["nodes", "backup", "restore", "recover"]),
    ("Other commands", &["version", "completions"]),
];

const LOSSES: &str = "\
If you have lost:
  One machine               quorate node replace OLD NEW --dead
  Most of a cluster's etcd  quorate cluster recover
  Data in etcd              quorate cluster recover --snapshot ID
  Data in a volume          quorate volume restore CLAIM
  A whole cluster           quorate cluster restore
  Most coordinators         quorate coordinator recover
  Every coordinator         quorate coordinator restore";

pub fn template<Commands: Subcommand>() -> String {
    let all = Commands::augment_subcommands(Command::new("quorate"));
    let heading = all.get_styles().get_header();
    let mut text = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (title, names) in GROUPS {
        text += &format!("\n{heading}{title}:{heading:#}\n");
        for name in names {
            let about = all.find_subcommand(name).and_then(Command::get_about);
            text += &format!("  {name:16}{}\n", about.cloned().unwrap_or_default());
        }
    }
    text + &format!("\n{LOSSES}\n\n{heading}Global options:{heading:#}\n{{options}}{{after-help}}")
}
