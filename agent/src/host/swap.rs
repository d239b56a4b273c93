//! Turns swap off, now and after a reboot, because the kubelet refuses to start with it.

use super::tool::Tool;
use super::{backups, files, service};
use crate::context::Context;
use crate::paths::Paths;
use quorate_proto::v1::{Code, Problem};
use std::time::Duration;

const FSTAB: &str = "/etc/fstab";
/// systemd applies it to every swap unit: the administrator's own, and those generated for zram, GPT partitions and fstab.
pub const UNITS_DROPIN: &str = "/etc/systemd/system/swap.d/quorate.conf";
const UNITS_DROPIN_TEXT: &str = "\
# Written by quorate. Swap units are skipped while this file exists, because the kubelet does not start with swap.
[Unit]
ConditionPathExists=!/etc/systemd/system/swap.d/quorate.conf
";
const COMMENT_PREFIX: &str = "# no swap beside the kubelet (quorate): ";
/// Exists if the host runs systemd.
const SYSTEMD_RUNTIME_DIR: &str = "/run/systemd/system";
/// zram devices are created by their own service and are in no partition table.
const ZRAM: &str = "/dev/zram";
/// swapoff must first read all swapped pages back into memory, possibly from a slow disk.
const SWAPOFF_TIMEOUT: Duration = Duration::from_secs(300);

pub async fn disable(context: &Context) -> Result<(), Problem> {
    let active = active_devices(&context.paths)?;
    let listed = disable_in_fstab(context, &active)?;
    let wrote = files::write_config(context, UNITS_DROPIN, UNITS_DROPIN_TEXT)?;
    // Reload even if nothing changed, because an earlier run may have been killed after writing.
    let stale = wrote || listed || !active.is_empty();
    if stale && context.paths.at(SYSTEMD_RUNTIME_DIR).exists() {
        // With its stale units, systemd would turn swap on again when the next service starts.
        service::daemon_reload().await?;
    }
    if active.is_empty() {
        return Ok(());
    }
    context.say(format!("turning off swap on {}", active.join(", ")));
    Tool::new("swapoff")
        .arg("-a")
        .timeout(SWAPOFF_TIMEOUT)
        .ok()
        .await
        .map_err(|problem| still_on(problem, &active))?;
    // A unit or program that does not use fstab may have kept swap on.
    let left = self::active_devices(&context.paths)?;
    if left.is_empty() {
        return Ok(());
    }
    let what = format!("swap is still on: {}", left.join(", "));
    Err(still_on(Problem::new(Code::SwapOn, what), &left))
}

/// Whether swap is off and no unit will turn it on.
pub fn is_disabled(paths: &Paths) -> bool {
    paths.at(UNITS_DROPIN).exists() && active_devices(paths).is_ok_and(|devices| devices.is_empty())
}

/// Whether fstab has an entry that turns swap on.
pub fn starts_at_boot(paths: &Paths) -> bool {
    let fstab = files::read(&paths.at(FSTAB)).unwrap_or_default();
    without_swap(&String::from_utf8_lossy(&fstab), &[]).is_some()
}

/// Lets swap units start again, for a kubelet that tolerates swap.
pub fn allow(context: &Context) -> Result<(), Problem> {
    let file = context.paths.at(UNITS_DROPIN);
    // The condition is evaluated when a unit starts, so systemd needs no reload.
    files::remove(&file)
}

fn still_on(problem: Problem, devices: &[String]) -> Problem {
    Problem { code: Code::SwapOn.into(), ..problem }
        .at(devices.join(", "))
        .because("there is not enough free memory for the swapped pages, or another service turns swap on")
        .next("turn swap off on the node, or set failSwapOn: false in a KubeletConfiguration of the cluster file")
}

/// Devices and files that the kernel swaps to now.
pub fn active_devices(paths: &Paths) -> Result<Vec<String>, Problem> {
    let text = files::read_optional(&paths.at("/proc/swaps"))?.unwrap_or_default();
    Ok(devices(&String::from_utf8_lossy(&text)))
}

fn devices(swaps: &str) -> Vec<String> {
    swaps
        .lines()
        .skip(1)
        .filter_map(|line| line.split_whitespace().next())
        .map(str::to_owned)
        .collect()
}

/// Disables the swap entries in fstab. Returns whether there are any, since systemd may still have their old units loaded.
fn disable_in_fstab(context: &Context, active: &[String]) -> Result<bool, Problem> {
    let file = context.paths.at(FSTAB);
    let bytes = files::read_optional(&file)?.unwrap_or_default();
    // One character for each byte, so that the other lines survive in any encoding.
    let before: String = bytes.iter().copied().map(char::from).collect();
    let Some(after) = without_swap(&before, active) else {
        return Ok(before.lines().any(|line| swap_entry(line).is_some()));
    };
    let after: Vec<u8> = after.chars().flat_map(u8::try_from).collect();
    match file.canonicalize() {
        Ok(file) => {
            backups::back_up(context, &file)?;
            files::write_like(&file, &file, &after)?;
        }
        Err(_) => files::write_atomic(&file, &after, 0o644)?,
    }
    context.say(format!("{FSTAB}: swap is no longer turned on at boot"));
    Ok(true)
}

/// Returns fstab with `noauto` on every swap entry, or `None` if nothing changes. An entry must remain, because without one systemd
/// activates the swap partitions that it finds in a GPT.
fn without_swap(fstab: &str, active: &[String]) -> Option<String> {
    let mut after = Vec::new();
    let mut named = false;
    for line in fstab.lines() {
        let swap = swap_entry(line);
        named |= swap.is_some();
        match swap.filter(|(_, options)| !options.split(',').any(|it| it == "noauto")) {
            Some((device, options)) => {
                after.extend([
                    format!("{COMMENT_PREFIX}{line}"),
                    noauto_entry(device, options),
                ]);
            }
            None => after.push(line.to_owned()),
        }
    }
    if !named {
        let found = active.iter().filter(|device| !device.starts_with(ZRAM));
        after.extend(found.map(|device| noauto_entry(device, "defaults")));
    }
    let changed = !fstab.lines().eq(after.iter().map(String::as_str));
    changed.then(|| after.join("\n") + "\n")
}

/// The device and options, if the line is a swap entry.
fn swap_entry(line: &str) -> Option<(&str, &str)> {
    let mut fields = line.split_ascii_whitespace();
    let device = fields.next().filter(|first| !first.starts_with('#'))?;
    let kind = fields.nth(1)?;
    (kind == "swap").then(|| (device, fields.next().unwrap_or("defaults")))
}

/// A swap entry that is not activated at boot.
fn noauto_entry(device: &str, options: &str) -> String {
    format!("{device} none swap {options},noauto 0 0")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixtures::strings;
    use crate::testing::temp_root::{mode, recorded_context, temp_context, write_private};

    #[test]
    fn swap_entries_stay_in_fstab_with_noauto() {
        type Row<'a> = (&'a str, &'a [&'a str], Option<String>);
        let root = "UUID=1 / ext4 defaults 0 1\n";
        let by_hand = "#/dev/sda2 none swap sw 0 0\n";
        let table: [Row; 8] = [
            ("", &[], None),
            (root, &[], None),
            (by_hand, &[], None),
            ("/dev/sda1 /swap ext4 defaults 0 0\n", &[], None),
            ("UUID=2 none swap sw,noauto 0 0\n", &["/dev/sda2"], None),
            (root, &["/dev/zram0"], None),
            (
                "UUID=1 / ext4 defaults 0 1\nUUID=2\tnone\tswap\tsw\t0\t0",
                &["/dev/sda2"],
                Some(format!(
                    "{root}{COMMENT_PREFIX}UUID=2\tnone\tswap\tsw\t0\t0\nUUID=2 none swap sw,noauto 0 0\n"
                )),
            ),
            // The entry was commented out, and systemd discovered the partition.
            (
                by_hand,
                &["/dev/sda2"],
                Some(format!(
                    "{by_hand}/dev/sda2 none swap defaults,noauto 0 0\n"
                )),
            ),
        ];
        for (before, active, after) in table {
            let active = strings(active);
            assert_eq!(without_swap(before, &active), after, "{before:?}");
            let again = after.and_then(|after| without_swap(&after, &active));
            assert_eq!(again, None, "{before:?}");
        }
    }

    #[test]
    fn parses_proc_swaps() {
        let header = "Filename\t\tType\t\tSize\tUsed\tPriority\n";
        assert_eq!(devices(header), Vec::<String>::new());
        let on = format!("{header}/dev/sda2  partition\t1\t0\t-2\n/swapfile file 1 0 -3\n");
        assert_eq!(devices(&on), ["/dev/sda2", "/swapfile"]);
    }

    #[tokio::test]
    async fn fstab_is_backed_up_and_a_second_run_changes_nothing() {
        let (_root, context, said) = recorded_context();
        let table = "/dev/sda2 none swap sw 0 0\n";
        write_private(&context.paths, FSTAB, table);
        disable(&context).await.expect("first");
        let first = said.lines();
        disable(&context).await.expect("second");
        assert_eq!(said.lines(), first);
        let backup = files::read_text(&context.paths.at("/etc/fstab.quorate-backup"));
        assert_eq!(backup.expect("backup"), table);
    }

    #[tokio::test]
    async fn a_linked_fstab_keeps_its_link_encoding_and_mode() {
        use std::os::unix::fs::symlink;
        let (_root, context) = temp_context();
        let link = context.paths.at(FSTAB);
        let real = context.paths.at("/etc/real");
        let share = b"//nas/m\xfcll /mnt cifs password=x 0 0\n";
        let table = [&share[..], b"/swap.img none swap sw 0 0\n"].concat();
        files::write_atomic(&real, &table, 0o600).expect("written");
        symlink("real", &link).expect("linked");
        disable(&context).await.expect("off");
        let after = files::read(&real).expect("there");
        assert!(link.is_symlink() && after.starts_with(share));
        assert!(after.ends_with(b"sw,noauto 0 0\n"));
        for file in [
            &real,
            &backups::BackupKind::Permanent.list(&real).expect("listed")[0].1,
        ] {
            assert_eq!(mode(file), 0o600);
        }
    }

    #[tokio::test]
    async fn swap_units_are_skipped_until_swap_is_allowed() {
        let (_root, context) = temp_context();
        disable(&context).await.expect("off");
        let text = files::read_text(&context.paths.at(UNITS_DROPIN)).expect("there");
        assert!(text.contains(&format!("ConditionPathExists=!{UNITS_DROPIN}\n")));
        allow(&context).expect("allowed");
        assert!(!context.paths.at(UNITS_DROPIN).exists());
    }
}
