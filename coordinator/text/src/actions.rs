//! The console's words for the kinds of operations and of audit entries. Their stored names never change.

/// The names that differ from the console's buttons by more than their hyphens.
const TITLES: [(&str, &str); 37] = [
    ("backup", "Backup of the coordinator"),
    ("certificates-renew", "Renew certificates"),
    ("certificates-rotate", "Rotate keys"),
    (
        "configure-application",
        "Change the settings or the licence",
    ),
    ("console-sign-in", "Sign in"),
    ("create-snapshot", "Take a snapshot"),
    ("create-token", "Add node or create a token"),
    ("cure", "Repair"),
    ("cure-done", "Repair done"),
    (
        "deploy-application",
        "Install, update or change the application",
    ),
    ("endpoint-rotate", "Rotate endpoint"),
    ("found", "Form the cluster"),
    ("grow-volume", "Enlarge"),
    ("interrupt-migrations", "Interrupt the migration"),
    ("issue-https-certificate", "Issue the HTTPS certificate"),
    ("logs", "Read logs"),
    ("node-drain", "Drain"),
    ("node-join", "Add node"),
    ("node-patch", "Patch"),
    ("node-reboot", "Reboot"),
    ("node-remove", "Remove"),
    ("node-replace", "Replace"),
    ("node-uncordon", "Uncordon"),
    ("node-update", "Update"),
    ("node-upgrade-agent", "Upgrade agents"),
    ("operation-cancel", "Cancel"),
    ("operation-end", "Operation ended"),
    ("restore", "Restore the coordinator"),
    ("rotate-ca", "Rotate the CA"),
    ("set-notifications", "Change notifications"),
    ("show-application-passwords", "Look up passwords"),
    ("sign-user", "Kubeconfig"),
    ("stage-application", "Upload an installer"),
    ("stop-application-change", "Stop the change"),
    ("upload-backup", "Back up"),
    ("volume-copy", "Copy volumes"),
    ("volume-switch", "Return volumes to other data"),
];

/// `Drain` for `node-drain`.
pub fn title(name: &str) -> String {
    if let Some((_, title)) = TITLES.iter().find(|(known, _)| *known == name) {
        return (*title).to_owned();
    }
    let mut title = name.replace('-', " ");
    if let Some(first) = title.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    title
}
