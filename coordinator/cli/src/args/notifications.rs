//! Arguments of `notifications`.

use super::OutputArgs;
use clap::{Args, Subcommand, ValueEnum};
use quorate_text::units::parse_duration;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug, Subcommand)]
pub enum NotificationsCommand {
    /// Send a test, and save the settings if it arrives
    ///
    /// A flag that you omit keeps its value. See quorate-notifications(7).
    ///
    /// Examples:
    ///   # Send mail through a relay that needs no login
    ///   quorate notifications set --mail-server smtp.example.com --mail-from quorate@example.com --mail-to ops@example.com
    ///
    ///   # Post to a chat, and call a monitor while all is well
    ///   quorate notifications set --webhook https://chat.example.com/hooks/KEY --heartbeat https://monitor.example.com/KEY
    #[command(verbatim_doc_comment)]
    Set(Box<SetNotificationsArgs>),
    /// Show the channels, their last deliveries and the open problems
    Show(OutputArgs),
    /// Send a test through each channel
    Test(OutputArgs),
    /// Remove one channel, or all settings
    Off {
        /// The channel to remove [default: all]
        #[arg(value_enum)]
        channel: Option<NotificationChannel>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum NotificationChannel {
    Mail,
    Webhook,
    Heartbeat,
}

#[derive(Debug, Args)]
#[command(arg_required_else_help = true)]
pub struct SetNotificationsArgs {
    /// SMTP server; the default port is 587 for starttls, 465 for tls and 25 for none
    #[arg(long, value_name = "HOST[:PORT]")]
    pub mail_server: Option<String>,
    /// Encryption of the connection to it [default: starttls]
    #[arg(long, value_name = "KIND", value_parser = ["starttls", "tls", "none"])]
    pub mail_security: Option<String>,
    /// User, if the server needs a login; an empty one removes the login
    #[arg(long, value_name = "NAME")]
    pub mail_user: Option<String>,
    /// File with that user's password
    #[arg(long, value_name = "FILE")]
    pub mail_password_file: Option<PathBuf>,
    /// Address of the sender
    #[arg(long, value_name = "ADDRESS")]
    pub mail_from: Option<String>,
    /// Address of a recipient; can be repeated
    #[arg(long, value_name = "ADDRESS")]
    pub mail_to: Vec<String>,
    /// URL to which each message is posted as JSON, or @FILE with that URL
    #[arg(long, value_name = "URL")]
    pub webhook: Option<String>,
    /// URL that is called each minute while all is well, or @FILE with that URL
    #[arg(long, value_name = "URL")]
    pub heartbeat: Option<String>,
    /// File with CA certificates that are trusted beside the machine's; an empty file removes them
    #[arg(long, value_name = "FILE")]
    pub ca: Option<PathBuf>,
    /// How long a problem must last before it is told, and stay away before its end is [default: 5m]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub delay: Option<Duration>,
}
