use super::*;
use clap::CommandFactory;

#[test]
fn definition_is_consistent() {
    Cli::command().debug_assert();
}

#[test]
fn help_is_compact_and_complete() {
    for flag in ["-h", "--help"] {
        let help = Cli::try_parse_from(["quorate", "apply", flag]).unwrap_err();
        assert_eq!(help.kind(), clap::error::ErrorKind::DisplayHelp);
        let text = help.to_string();
        let globals = text.find("Global options:").unwrap();
        assert!(text.find("--timeout").unwrap() < globals, "{text}");
        assert!(text.find("--context").unwrap() > globals, "{text}");
        assert!(text.contains("\nExamples:\n"), "{text}");
        assert!(text.lines().count() < 45, "{text}");
    }
    check_help(&Cli::command());
}

#[test]
fn each_command_is_in_one_group() {
    let help = Cli::command().render_help().to_string();
    for command in Cli::command().get_subcommands() {
        let name = command.get_name();
        let is_shown = !command.is_hide_set();
        let lines = help.matches(&format!("\n  {name} ")).count();
        assert_eq!(lines, usize::from(is_shown), "{name}: {help}");
    }
}

/// Every argument has help, and every example parses.
fn check_help(command: &clap::Command) {
    for argument in command.get_arguments() {
        let name = (command.get_name(), argument.get_id());
        assert!(argument.get_help().is_some(), "{name:?}");
    }
    let description = command.get_long_about().cloned().unwrap_or_default();
    for line in description.to_string().replace("sudo ", "").lines() {
        if line.starts_with("  quorate ") {
            Cli::try_parse_from(line.split_whitespace()).expect(line);
        }
    }
    command.get_subcommands().for_each(check_help);
}

#[test]
fn accepts_and_rejects_command_lines() {
    for (line, ok) in [
        ("token create --node cp1 --ttl 30m", true),
        ("token create --ttl soon", false),
        ("snapshot list --cluster prod -o wide", true),
        ("snapshot create", true),
        ("snapshot export 01K9 a --force", true),
        ("snapshot export 01K9", false),
        ("snapshot create prod", true),
        ("backups list", true),
        ("backups list prod --from /mnt", true),
        ("backups verify --from /mnt --identity k", true),
        ("backups files --from /mnt a/b", false),
        ("backups extract --from /mnt --identity k a/b", false),
        ("backups extract --from /mnt --identity k --to d", false),
        ("volume backup --check a/b", true),
        ("cluster restore prod", false),
        ("cluster stop --cluster prod", true),
        ("status --cluster prod", true),
        ("kubeconfig --cluster prod --write a", true),
        ("init", false),
        ("init --advertise a:1 --advertise b:2", true),
        ("backup", false),
        ("backup a --force", true),
        ("backup a --offline --config c", true),
        ("backup a --config c", false),
        (
            "restore a --advertise b:1 --advertise c:1 --force --no-start",
            true,
        ),
        ("apply -f - --yes --no-wait", true),
        ("apply -f a --no-wait --timeout 5m", false),
        ("apply", false),
        ("plan -f a --detailed-exitcode -o json", true),
        ("nodes -o wide --context c.yaml -q", true),
        ("nodes w* --cluster prod --role worker --state lost", true),
        ("nodes --limit 0", false),
        ("nodes --state gone", false),
        ("kubeconfig prod -f a --merge", false),
        ("kubeconfig", true),
        ("user create bob --role root -o a", false),
        ("user create bob --role viewer -o a", true),
        ("operation watch 01J --progress plain", true),
        ("operation cancel 01J --timeout 5m", true),
        ("operation cancel", false),
        ("operation show 01J -o json", true),
        ("logs cp1 kube-controller-manager -f --tail 0", true),
        ("logs cp1 sshd", false),
        ("logs cp1 --tail 5001", false),
        ("logs cp1 etcd --previous --follow", false),
        ("nodes --role control-plane", true),
        ("status prod -w", true),
        ("artifacts add", false),
        ("endpoint show", true),
        ("endpoint show prod -o wide", true),
        ("endpoint show prod --cluster prod", false),
        ("endpoint rotate", false),
        (
            "endpoint rotate --cluster prod 10.0.0.20 --external --yes",
            true,
        ),
        ("endpoint rotate [fd00::2]:6443 --soak 0 --no-wait", true),
        ("endpoint rotate api.example --soak 5m --timeout 1h", true),
        ("endpoint rotate api.example --soak soon", false),
        ("endpoint rotate http://api.example", false),
        ("endpoint rotate api.example -o json", false),
        ("endpoint rotate api.example --dry-run -o json", true),
        ("endpoint drop --cluster prod --without-absent", true),
        ("endpoint rollback prod", true),
        ("certificates", true),
        ("certificates prod -o wide", true),
        ("certificates list --cluster prod", true),
        ("certificates issued -o name", true),
        ("certificates issued agent/* --state live --limit 9", true),
        ("certificates prod --node w* --state not-ok", true),
        ("certificates --node w1 renew", true),
        ("certificates renew --node cp1 --node cp2 --yes", true),
        ("certificates -q renew --yes", true),
        ("certificates --context c.yaml issued -o name", true),
        ("certificates set-names --cluster prod", false),
        (
            "certificates set-names --add api.example --drop 10.0.0.9",
            true,
        ),
        ("certificates set-names --add *.example", false),
        ("cluster stop", false),
        ("cluster stop prod --no-snapshot --yes --timeout 1h", true),
        ("cluster stop prod --dry-run -o json", true),
        ("cluster stop prod --dry-run --yes", false),
        ("cluster start prod --no-snapshot", false),
        ("cluster start prod --no-wait", true),
        ("drill", false),
        ("drill control-plane", true),
        ("drill control-plane n1 --for 1m --yes -o json", true),
        ("drill load-balancer --accept-downtime --no-wait", true),
        ("drill load-balancer --no-wait -o json", false),
        ("drill node", false),
        ("drill node n1 --dry-run --yes", false),
        ("drill pod shop/web-1 --cluster prod", true),
        ("drill pod shop/web-1 --for 1m", false),
        ("recover", false),
        ("recover --cluster prod --without a,b --without c", true),
        (
            "recover --cluster prod --from-member a --dry-run -o json",
            true,
        ),
        ("recover --cluster prod --dry-run --yes", false),
        ("recover --cluster prod -o json", false),
        ("node remove cp3 --yes --timeout 10m", true),
        ("node remove", false),
        ("member remove 8e9e05c52164694d --cluster prod", true),
        ("member remove n1", false),
        ("node remove cp3 --without-storage-check --yes", true),
        ("node remove cp3 --dead --dry-run -o json", true),
        ("node remove cp3 -o json", false),
        ("node replace cp3", true),
        ("node replace cp3 cp4 --address 10.0.0.14 --no-wait", true),
        ("node replace cp3 --address 10.0.0.14", true),
        ("node replace cp3 cp4 --address cp4.example", false),
    ] {
        let words = std::iter::once("quorate").chain(line.split_whitespace());
        assert_eq!(Cli::try_parse_from(words).is_ok(), ok, "{line}");
    }
}
