//! Reads the systemd journal through journalctl.

use super::{MAX_LINES, Page, PageBuilder, Range};
use crate::host::tool::Tool;
use quorate_proto::sync::lock;
use quorate_proto::v1::{Code, Problem};
use serde_json::Value;
use std::sync::Mutex;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug)]
pub enum Unit<'a> {
    Named(&'a str),
    /// The agent's service together with the transient units of its orders.
    Agent,
}

pub async fn read(unit: Unit<'_>, range: Range<'_>) -> Result<Page, Problem> {
    let builder = Mutex::new(PageBuilder::new(range));
    let on_line = |line: &str| add_entry(&mut lock(&builder), line);
    let output = Tool::new("journalctl")
        .args(arguments(unit, range))
        .timeout(TIMEOUT)
        .on_line(&on_line)
        .run()
        .await?;
    // Some versions exit with 1, and print nothing, when no entry matches.
    if !output.success() && !output.stderr.trim().is_empty() {
        return Err(Problem::new(Code::LogUnreadable, "cannot read the journal")
            .because(output.stderr.trim()));
    }
    let mut page = std::mem::take(&mut lock(&builder).page);
    if let Range::After(cursor) = range
        && page.cursor.is_empty()
    {
        cursor.clone_into(&mut page.cursor);
    }
    Ok(page)
}

fn arguments(unit: Unit<'_>, range: Range<'_>) -> Vec<String> {
    let mut arguments = vec![
        "--no-pager".to_owned(),
        "--quiet".to_owned(),
        "--all".to_owned(),
        "--output=json".to_owned(),
        "--output-fields=MESSAGE".to_owned(),
    ];
    arguments.push(match range {
        // Even for no lines, the last entry is read for its cursor.
        Range::Last(lines) => format!("--lines={}", lines.clamp(1, MAX_LINES)),
        Range::After(cursor) => format!("--after-cursor={cursor}"),
    });
    match unit {
        Unit::Named(name) => arguments.push(format!("--unit={name}")),
        // The second term adds what systemd itself says about the service.
        Unit::Agent => arguments.extend(
            [
                "SYSLOG_IDENTIFIER=quorate-agent",
                "+",
                "UNIT=quorate-agent.service",
            ]
            .map(str::to_owned),
        ),
    }
    arguments
}

/// Adds one line of journalctl's JSON output. Any other line is ignored.
pub(super) fn add_entry(builder: &mut PageBuilder, line: &str) {
    let Ok(entry) = serde_json::from_str::<Value>(line) else {
        return;
    };
    let Some(cursor) = entry["__CURSOR"].as_str() else {
        return;
    };
    cursor.clone_into(&mut builder.page.cursor);
    let micros = entry["__REALTIME_TIMESTAMP"].as_str();
    let unix_ms = micros.and_then(|text| text.parse::<i64>().ok());
    let unix_ms = unix_ms.unwrap_or(0) / 1_000;
    let message = &entry["MESSAGE"];
    if let Some(text) = message.as_str() {
        builder.push(unix_ms, text);
    } else if let Ok(bytes) = serde_json::from_value::<Vec<u8>>(message.clone()) {
        // A message with control characters or invalid UTF-8 is an array of bytes.
        builder.push(unix_ms, &String::from_utf8_lossy(&bytes));
    }
}
