//! Arguments of `installer` and `application`.

use super::{ApplicationLogsArgs, ChangeArgs, DownloadArgs, DryRunArgs, OutputArgs, WatchArgs};
use crate::download::distribution::parse_platform;
use clap::{Args, Subcommand};
use quorate_artifacts::Platform;
use std::net::IpAddr;
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub enum InstallerCommand {
    /// Create the key that signs installers and licences, and print its public key
    Key {
        /// File for the private key; it is never overwritten
        #[arg(short, long, visible_alias = "write", value_name = "FILE")]
        output: PathBuf,
    },
    /// Pack an application, its cluster and quorate into one signed executable
    ///
    /// Downloads what `quorate artifacts pull` would. See quorate-installer(7).
    ///
    /// Examples:
    ///   quorate installer build -f installer.yaml --key vendor.key -o notes.run ./quorate-*.deb
    #[command(verbatim_doc_comment)]
    Build(BuildArgs),
    /// Sign a customer's licence
    #[command(alias = "license")]
    Licence(LicenceArgs),
    /// Check an installer without running it
    Verify {
        /// The installer
        file: PathBuf,
        #[command(flatten)]
        vendor: VendorArgs,
    },
    /// Install the application on this machine, or update it
    ///
    /// Without options, a first installation continues in the browser. Once quorate is installed, see quorate-run-installer(7).
    #[command(hide = true, override_usage = "sudo ./INSTALLER [OPTIONS]")]
    Run(Box<RunArgs>),
}

#[derive(Debug, Args)]
pub struct BuildArgs {
    /// Description of the application
    #[arg(short, long, value_name = "FILE")]
    pub file: PathBuf,
    /// Private key, from `quorate installer key`
    #[arg(long, value_name = "FILE")]
    pub key: PathBuf,
    /// Installer to write
    #[arg(short, long, visible_alias = "write", value_name = "FILE")]
    pub output: PathBuf,
    /// Both of quorate's packages, and further artifacts, bundles or directories
    #[arg(required = true, value_name = "PATH")]
    pub paths: Vec<PathBuf>,
    /// Platforms of the customers' machines, such as ubuntu-24.04/amd64 [default: this machine's]
    #[arg(long, value_name = "RELEASE/ARCH", value_delimiter = ',', value_parser = parse_platform)]
    pub platform: Vec<Platform>,
    /// Take everything from the paths, and fail if they lack something
    #[arg(long)]
    pub offline: bool,
    /// The installer that customers have; warn of what the update deletes or cannot change
    #[arg(long, value_name = "FILE")]
    pub previous: Option<PathBuf>,
    #[command(flatten)]
    pub download: DownloadArgs,
}

#[derive(Debug, Args)]
pub struct LicenceArgs {
    /// Private key that signs the application's installers
    #[arg(long, value_name = "FILE")]
    pub key: PathBuf,
    /// The application's name
    #[arg(long, value_name = "NAME")]
    pub application: String,
    /// The customer's name
    #[arg(long, value_name = "NAME")]
    pub customer: String,
    /// Last day on which it allows updates, in UTC [default: it never expires]
    #[arg(long, value_name = "YYYY-MM-DD")]
    pub expires: Option<jiff::civil::Date>,
    /// A value for the chart, as text or JSON; can be repeated
    #[arg(long, value_name = "NAME=VALUE")]
    pub field: Vec<String>,
    /// File to write [default: standard output]
    #[arg(short, long, visible_alias = "write", value_name = "FILE")]
    pub output: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct VendorArgs {
    /// Refuse the file unless it is signed with this public key
    #[arg(long, value_name = "KEY")]
    pub vendor: Option<String>,
}

#[derive(Debug, Args)]
pub struct RunArgs {
    /// The installer
    #[arg(hide = true)]
    pub file: PathBuf,
    /// Address at which other machines reach this one [default: that of the default route]
    #[arg(long, value_name = "IP")]
    pub address: Option<IpAddr>,
    /// This machine's name in the cluster [default: its host name]
    #[arg(long)]
    pub name: Option<String>,
    /// Directory for the data on each machine, at the first installation [default: /var/lib/quorate-volumes]
    #[arg(long, value_name = "DIRECTORY", value_parser = quorate_spec::volumes::directory)]
    pub data_directory: Option<String>,
    /// Only print the ufw commands that machines in these subnets need
    #[arg(long, value_name = "CIDR", value_delimiter = ',')]
    pub firewall: Vec<ipnet::IpNet>,
    #[command(flatten)]
    pub vendor: VendorArgs,
    #[command(flatten)]
    pub answers: AnswerArgs,
    #[command(flatten)]
    pub deploy: DeployArgs,
    #[command(flatten)]
    pub restore: RestoreSiteArgs,
}

#[derive(Debug, Args)]
pub struct RestoreSiteArgs {
    /// Bring a lost site back from its backups: s3://BUCKET/PREFIX or a directory; a bucket needs the AWS_ variables
    #[arg(long, value_name = "LOCATION", requires = "identity", conflicts_with_all = ["licence", "values", "data_directory"])]
    pub restore_from: Option<String>,
    /// File with the key of the backups
    #[arg(long, value_name = "FILE", requires = "restore_from")]
    pub identity: Option<PathBuf>,
    /// ID of the backup [default: the newest]
    #[arg(long, value_name = "ID", requires = "restore_from")]
    pub backup: Option<String>,
    /// Restore a copy on a spare machine while the site runs; it writes and deletes nothing at the location
    #[arg(long, requires = "restore_from")]
    pub rehearsal: bool,
    /// New virtual IP of a highly available site [default: the one in the backup]
    #[arg(long, value_name = "IP", requires = "restore_from")]
    pub virtual_ip: Option<IpAddr>,
}

#[derive(Debug, Args)]
pub struct ApplicationBackupsArgs {
    /// s3://BUCKET/PREFIX, or a directory on the coordinator's machine; a bucket needs the AWS_ variables
    #[arg(value_name = "LOCATION")]
    pub location: String,
    /// How often the data is backed up; `default` is hourly, and thins out older points [default: as before]
    #[arg(long, value_name = "TIME")]
    pub every: Option<String>,
    /// The directory is on this machine, and something else copies it away
    #[arg(long)]
    pub copied_elsewhere: bool,
    /// File for the new key, when backups are first turned on; it is never overwritten
    #[arg(long, value_name = "FILE")]
    pub key: Option<PathBuf>,
    #[command(flatten)]
    pub change: ChangeArgs,
}

#[derive(Debug, Args)]
pub struct AnswerArgs {
    /// Licence from the vendor
    #[arg(long, alias = "license", value_name = "FILE")]
    pub licence: Option<PathBuf>,
    /// Settings as Helm values, instead of the form; can be repeated
    #[arg(long, value_name = "[CHART=]FILE")]
    pub values: Vec<String>,
    /// Add these answers to the settings that have failed, instead of starting from what runs
    #[arg(long)]
    pub continue_draft: bool,
    /// Host name that visitors use, for HTTPS
    #[arg(long, alias = "host", value_name = "NAME")]
    pub hostname: Option<String>,
    /// Your certificate for it, with its chain and key, as PEM or PKCS#12; can be repeated
    #[arg(long, alias = "key", value_name = "FILE")]
    pub certificate: Vec<PathBuf>,
    /// File with the password of the certificate's files
    #[arg(long, value_name = "FILE", requires = "certificate")]
    pub certificate_password_file: Option<PathBuf>,
    /// Replace your certificate with one that quorate issues and renews
    #[arg(long, conflicts_with = "certificate")]
    pub issue_certificate: bool,
    /// Whether visitors of the host name are sent from port 80 to HTTPS
    #[arg(long, value_name = "BOOL")]
    pub https_redirect: Option<bool>,
    /// Addresses or ranges of the proxies in front, with commas; '' trusts none; can be repeated
    #[arg(long, alias = "trusted-proxy", value_name = "ADDRESSES")]
    pub trusted_proxies: Vec<String>,
    /// Whether Traefik logs each request
    #[arg(long, value_name = "BOOL")]
    pub access_log: Option<bool>,
    /// Your company's CA, which the application then trusts, as PEM, DER or PKCS#7; can be repeated
    #[arg(long, value_name = "FILE")]
    pub ca: Vec<PathBuf>,
    /// Remove the CAs that you have given
    #[arg(long, conflicts_with = "ca")]
    pub remove_ca: bool,
    /// Proxy through which the application reaches the internet, as http://USER@HOST:PORT; '' removes it
    #[arg(long, value_name = "URL")]
    pub proxy: Option<String>,
    /// File with the password of the proxy's user
    #[arg(long, value_name = "FILE", requires = "proxy")]
    pub proxy_password_file: Option<PathBuf>,
    /// Names and subnets that the application reaches without the proxy, with commas
    #[arg(long, value_name = "HOSTS")]
    pub no_proxy: Option<String>,
}

#[derive(Debug, Args)]
pub struct DeployArgs {
    /// Continue without a prompt and without a browser
    #[arg(long)]
    pub yes: bool,
    /// Only show what would change
    #[arg(long, conflicts_with = "yes")]
    pub dry_run: bool,
    /// Accept machines that do not meet the vendor's requirements
    #[arg(long)]
    pub ignore_requirements: bool,
    /// Update even if a volume gets no local copy, so that a failed migration cannot be undone
    #[arg(long)]
    pub accept_no_copy: bool,
    /// Update even if the off-site backup before the update fails
    #[arg(long)]
    pub accept_no_backup: bool,
    #[command(flatten)]
    pub watch: WatchArgs,
}

#[derive(Debug, Subcommand)]
pub enum ApplicationCommand {
    /// Show the application's state, versions and licence; exit with 3 unless it is ready
    Status(OutputArgs),
    /// List the workloads and their containers, with restarts, CPU, memory and volumes
    Workloads(OutputArgs),
    /// Print the log of a workload or a pod
    ///
    /// Examples:
    ///   quorate application logs web --follow
    ///   quorate application logs db-0 --previous
    #[command(verbatim_doc_comment)]
    Logs(ApplicationLogsArgs),
    /// Apply new settings, a new licence, or what waits in the console
    Apply {
        /// First drop the update and the settings that wait in the console
        #[arg(long, conflicts_with = "dry_run")]
        discard: bool,
        #[command(flatten)]
        answers: AnswerArgs,
        #[command(flatten)]
        deploy: DeployArgs,
    },
    /// Run one of the vendor's commands in the application, or list them
    ///
    /// A terminal asks for a secret that the command requires. Exits with 1 unless the command exits with 0.
    ///
    /// Examples:
    ///   quorate application run
    ///   quorate application run reset-password user=alice
    ///   quorate application run reset-password user=alice --from-file password=new.txt
    #[command(verbatim_doc_comment)]
    Run(RunCommandArgs),
    /// List the last changes, with their settings and why any has failed
    History(OutputArgs),
    /// Show the passwords that were generated at the installation
    Passwords(OutputArgs),
    /// Stop the running change; the last version is put back once any migration has ended
    Stop,
    /// End a migration that hangs, which can damage the application's data
    Interrupt {
        /// Continue without a prompt
        #[arg(long)]
        yes: bool,
    },
    /// Return the data to the local copy from before a failed update
    RevertData {
        /// ID of the copy [default: the one from before the first attempt]
        #[arg(long, value_name = "ID")]
        copy: Option<String>,
        #[command(flatten)]
        plan: DryRunArgs,
    },
    /// Turn on backups of the application and its data, or change their location
    ///
    /// Examples:
    ///   quorate application backups /mnt/backups --key backup-key.txt
    #[command(verbatim_doc_comment)]
    Backups(ApplicationBackupsArgs),
    /// Make the application highly available on three machines
    ///
    /// Examples:
    ///   quorate token create --count 2
    ///   quorate application ha --virtual-ip 10.0.0.100
    #[command(verbatim_doc_comment)]
    Ha {
        /// Unused address in the machines' subnet
        #[arg(long, value_name = "IP", required_unless_present = "load_balancer")]
        virtual_ip: Option<IpAddr>,
        /// Your own load balancer for the Kubernetes API
        #[arg(long, value_name = "HOST[:PORT]", conflicts_with = "virtual_ip")]
        load_balancer: Option<String>,
        /// The new control planes [default: enrolled machines that are in no cluster]
        #[arg(value_name = "NODE")]
        machines: Vec<String>,
        #[command(flatten)]
        deploy: DeployArgs,
    },
}

#[derive(Debug, Args)]
pub struct RunCommandArgs {
    /// The command [default: list the commands and their arguments]
    pub name: Option<String>,
    /// The values of its arguments
    #[arg(value_name = "ARGUMENT=VALUE")]
    pub values: Vec<String>,
    /// Read an argument's value from a file, or from standard input with -
    #[arg(long, value_name = "ARGUMENT=FILE", requires = "name")]
    pub from_file: Vec<String>,
    #[command(flatten)]
    pub output: OutputArgs,
}
