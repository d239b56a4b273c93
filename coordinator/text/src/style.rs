//! Rendering options and colors.

use std::fmt::Display;

/// Everything that rendering depends on besides the data.
#[derive(Clone, Copy, Debug, Default)]
pub struct Style {
    pub color: bool,
    /// The terminal width, or `None` if the output is not a terminal.
    pub width: Option<u16>,
    pub wide: bool,
    pub now_ms: i64,
}

/// The meaning of a piece of text, which determines its color.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    Plain,
    Good,
    Warn,
    Bad,
    Dim,
    Strong,
}

impl Style {
    /// Whether the output is a terminal, which shows only a few dozen lines.
    pub fn is_terminal(&self) -> bool {
        self.width.is_some()
    }

    /// The style for text that is indented by two columns.
    pub fn indented(&self) -> Style {
        let width = self.width.map(|width| width.saturating_sub(2));
        Style { width, ..*self }
    }

    /// The colored symbol that starts a line about a success, a warning or a failure.
    pub fn symbol(&self, tone: Tone) -> String {
        let symbol = match tone {
            Tone::Good => "✓",
            Tone::Warn => "‼",
            Tone::Bad => "×",
            Tone::Plain | Tone::Dim | Tone::Strong => "○",
        };
        self.paint(tone, symbol)
    }

    /// Escapes and emphasizes a name.
    pub fn strong(&self, name: &str) -> String {
        self.paint(Tone::Strong, super::clean(name))
    }

    /// A time relative to now.
    pub fn when(&self, unix_ms: i64) -> String {
        super::units::relative(self.now_ms, unix_ms)
    }

    /// Colors `text`, which the caller must have escaped.
    pub fn paint(&self, tone: Tone, text: impl Display) -> String {
        match (self.color, tone.sgr()) {
            (true, Some(sgr)) => format!("\x1b[{sgr}m{text}\x1b[0m"),
            (true, None) | (false, _) => text.to_string(),
        }
    }
}

impl Tone {
    fn sgr(self) -> Option<&'static str> {
        match self {
            Tone::Plain => None,
            Tone::Good => Some("32"),
            Tone::Warn => Some("33"),
            Tone::Bad => Some("31"),
            Tone::Dim => Some("2"),
            Tone::Strong => Some("1"),
        }
    }

    /// The tone of a state name, in every table.
    pub fn of_state(state: &str) -> Tone {
        match state {
            "healthy" | "done" | "succeeded" | "ready" | "live" | "up" | "yes" | "connected"
            | "completed" | "in-line" | "leader" | "standby" => Tone::Good,
            "degraded" | "forming" | "stopping" | "stopped" | "starting" | "unknown"
            | "running" | "syncing" | "waiting" | "expired" | "earlier" | "outside" | "joining"
            | "leaving" => Tone::Warn,
            "unavailable" | "unhealthy" | "failed" | "revoked" | "lost" | "down" | "no"
            | "stray" => Tone::Bad,
            "used" => Tone::Dim,
            _ => Tone::Plain,
        }
    }
}

/// Whether to use color. `NO_COLOR` and `CLICOLOR_FORCE` follow no-color.org and bixense.com/clicolors.
pub fn wants_color(flag_off: bool, variable: impl Fn(&str) -> String, terminal: bool) -> bool {
    let is_forced = !["", "0"].contains(&variable("CLICOLOR_FORCE").as_str());
    let is_able = terminal && variable("TERM") != "dumb";
    !flag_off && variable("NO_COLOR").is_empty() && (is_forced || is_able)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn color_rules() {
        for (flag, no_color, force, term, terminal, want) in [
            (false, "", "", "xterm", true, true),
            (false, "", "", "xterm", false, false),
            (false, "", "", "dumb", true, false),
            (false, "", "1", "dumb", false, true),
            (false, "", "0", "xterm", false, false),
            (false, "1", "1", "xterm", true, false),
            (true, "", "1", "xterm", true, false),
        ] {
            let variable = |name: &str| match name {
                "NO_COLOR" => no_color.to_owned(),
                "CLICOLOR_FORCE" => force.to_owned(),
                _ => term.to_owned(),
            };
            let case = (flag, no_color, force, term, terminal);
            assert_eq!(wants_color(flag, variable, terminal), want, "{case:?}");
        }
    }
}
