//! Recognizes advice that is written for a terminal.

/// The words after `quorate` that make it a command. The program also appears in sentences, as in "quorate issues it".
#[rustfmt::skip]
const COMMANDS: [&str; 26] = [
    "adopt", "application", "apply", "artifacts", "backups", "certificates", "check", "cluster", "console", "coordinator", "drill",
    "endpoint", "kubeconfig", "logs", "member", "node", "notifications", "operation", "plan", "repair", "snapshot", "status", "support-bundle", "token", "user", "volume",
];
/// Flags, and words that send the reader to the console from outside.
const SIGNS: [&str; 5] = [
    " --",
    "(--",
    "the command",
    "in the console",
    "the application's page",
];
/// What a vendor's customer does not have.
const OPERATORS_TOOLS: [&str; 7] = [
    "kubectl",
    "cluster file",
    "the file again",
    "apply the file",
    "apply again",
    "man quorate",
    "(7)",
];

pub fn is_for_terminal(text: &str) -> bool {
    let has_sign = SIGNS.iter().any(|sign| text.contains(sign));
    has_sign || names_command(text, &COMMANDS) || needs_operator(text)
}

pub fn names_command(text: &str, commands: &[&str]) -> bool {
    commands.iter().any(|command| {
        let mut tails = text.split("quorate ").skip(1);
        tails.any(|tail| {
            let rest = tail.strip_prefix(*command);
            rest.is_some_and(|rest| !rest.starts_with(char::is_alphabetic))
        })
    })
}

pub fn needs_operator(text: &str) -> bool {
    OPERATORS_TOOLS.iter().any(|tool| text.contains(tool))
}
