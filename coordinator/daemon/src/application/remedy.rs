//! The next steps that an application's problems share a code for. The console tells them apart by these names, and has a button for each.

pub const ACCEPT_NO_BACKUP: &str =
    "to update without a backup, accept that in the console's review, or add --accept-no-backup";
pub const ACCEPT_NO_COPY: &str =
    "to update without a copy, accept that in the console's review, or add --accept-no-copy";
pub const ADD_MACHINES: &str = "add machines in the console, or with: quorate token create --count 2\na worker must first leave the cluster: quorate node remove NAME";
pub const AWAIT_CHANGE: &str =
    "try again once that has ended, or stop it: quorate application stop";
pub const AWAIT_MIGRATION: &str = "try again once it has ended; if it hangs, ask the vendor, and interrupt it: quorate application interrupt";
pub const BACKUP_KEY: &str =
    "get the key first, in the console or with: quorate application backups --key FILE";
pub const CERTIFICATE: &str =
    "give a certificate for the new name too, or have quorate issue one (--issue-certificate)";
pub const CORRECT_SETTING: &str =
    "correct it in the console, or with --values FILE, in which null removes a setting for good";
pub const FREE_MACHINE: &str = "choose another one: quorate node list";
pub const HOSTNAME: &str = "give it in the console, or with --hostname NAME";
pub const LICENCE: &str =
    "get a licence from the vendor, and give it in the console or with --licence FILE";
pub const OTHER_OPERATION: &str = "quorate operation list";
pub const REPAIR_OR_DISCARD: &str =
    "repair that and try again, or go back: quorate application apply --discard";
pub const REQUIREMENTS: &str = "give the machine more, or add --ignore-requirements";
pub const RETURN_MACHINE: &str = "bring that machine back, or: quorate node remove NAME --dead";
pub const SETTING_OR_VENDOR: &str = "if a setting is the cause, correct it and try again; otherwise send the vendor a support bundle: quorate support-bundle";
pub const STATUS: &str = "quorate application status";
