//! Name resolution between hosts, through entries in each host's /etc/hosts.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, Result};

use super::layout::Layout;
use super::network;
use super::record::Record;

/// Marks the lab's lines. All other lines are preserved.
const MARKER: &str = " # lab";

/// Writes the names of all hosts to all hosts. `n1` is the IPv4 address and `n1-v6` the IPv6 address, so that a test
/// chooses the family explicitly.
pub(super) fn write_all(layout: &Layout, record: &Record) -> Result<()> {
    let mut lines = vec!["127.0.0.1 localhost".to_owned(), "::1 localhost".to_owned()];
    for (name, ip) in &record.hosts {
        lines.push(format!("{ip} {name}"));
        lines.push(format!("{} {name}-v6", network::ipv6_of(*ip)));
    }
    for (alias, addresses) in &record.aliases {
        lines.extend(addresses.iter().map(|ip| format!("{ip} {alias}")));
    }
    for name in record.hosts.keys() {
        let etc = layout.root(name).join("etc");
        if etc.is_dir() {
            let file = etc.join("hosts");
            write(&file, &lines).with_context(|| format!("cannot write {}", file.display()))?;
        }
    }
    Ok(())
}

fn write(file: &Path, lines: &[String]) -> Result<()> {
    let before = match fs::read_to_string(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        read => read?,
    };
    // Rename into place, so that no reader sees a partial file.
    let unfinished = file.with_extension("lab");
    fs::write(&unfinished, merged(&before, lines))?;
    Ok(fs::rename(&unfinished, file)?)
}

fn merged(before: &str, lines: &[String]) -> String {
    let mut text = String::new();
    for line in lines {
        text.push_str(&format!("{line}{MARKER}\n"));
    }
    for line in before.lines().filter(|line| !line.ends_with(MARKER)) {
        text.push_str(line);
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_lines_are_preserved() {
        let first = merged("", &["10.77.0.11 n1".to_owned()]);
        let edited = format!("{first}10.77.0.100 added-by-product\n");
        let second = merged(&edited, &["10.77.0.12 n2".to_owned()]);
        assert_eq!(
            second,
            "10.77.0.12 n2 # lab\n10.77.0.100 added-by-product\n"
        );
    }
}
