//! Reads a vendor's commands and their arguments.

use crate::v1::{ApplicationCommand, ArgumentKind, CommandArgument};

/// A caller waits for a command, and the command occupies one of the few places that its agent has for short orders.
pub const MAX_TIMEOUT_SECONDS: u32 = 30 * 60;

impl ApplicationCommand {
    pub fn label(&self) -> &str {
        match self.title.is_empty() {
            true => &self.name,
            false => &self.title,
        }
    }

    pub fn argument(&self, name: &str) -> Option<&CommandArgument> {
        self.arguments.iter().find(|it| it.name == name)
    }
}

impl CommandArgument {
    pub fn label(&self) -> &str {
        match self.title.is_empty() {
            true => &self.name,
            false => &self.title,
        }
    }

    /// A kind from another release may be secret.
    pub fn kind(&self) -> ArgumentKind {
        self.kind.parse().unwrap_or(ArgumentKind::Secret)
    }

    pub fn is_secret(&self) -> bool {
        self.kind() == ArgumentKind::Secret
    }

    /// The only values that it takes. There are none if a person types the value.
    pub fn options(&self) -> Vec<&str> {
        match self.kind() {
            ArgumentKind::Boolean => vec!["false", "true"],
            ArgumentKind::Choice => self.choices.iter().map(String::as_str).collect(),
            ArgumentKind::Text | ArgumentKind::Integer | ArgumentKind::Secret => Vec::new(),
        }
    }
}
