//! `oxkeeper`: the server, shell and operations tools in one binary.

use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use ox_command::access;
use ox_doctor::commands::{doctor, recover, repair_from_peers, rollback_check, status};
use ox_restore::{backup, compare, copy, export, history, import, restore};
use ox_toolkit::commands::{java_toolkit, log, purge, snapshot};

use serve::jvm_properties;

#[cfg(feature = "jemalloc")]
mod allocator;
mod default_target;
mod help;
mod manuals;
#[cfg(panic = "unwind")]
mod panics;
mod serve;
mod stand_in;
#[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
mod static_glibc;
mod version;

const TARGET_HELP: &str = "\
A zoo.cfg can replace any server address or data directory. If a command line names neither,
OXKEEPER_TARGET is used.";

/// A drop-in replacement for the Apache ZooKeeper server, with its shell and operations tools
#[derive(Parser)]
#[command(name = "oxkeeper", version = version::VERSION_LINE, after_help = TARGET_HELP)]
struct Oxkeeper {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run the server until SIGTERM or SIGINT
    ///
    /// With admin.enableServer=true, the web console is at /console/ on port 8080.
    Serve(serve::ServeArgs),
    /// Report whether a server is serving, and in which mode
    ///
    /// Exits with 0 if the server is serving, and with 1 otherwise.
    Status(status::StatusArgs),
    /// Inspect or change a running ensemble through any one member
    ///
    /// All subcommands but status need authorization: pass the member's zoo.cfg and run them as the
    /// server's user or root, or pass a superuser's credentials. They exit with 3 if a member's data is
    /// missing from the result. To omit the member, set OXKEEPER_TARGET.
    #[command(subcommand)]
    Cluster(ox_cluster::ClusterCommand),
    /// Run the ZooKeeper shell (zkCli), interactively or for one command
    ///
    /// Commands, output and exit codes are those of Apache ZooKeeper's shell.
    Shell(ox_shell::ShellArgs),
    /// Send a four-letter word to a server and print the response
    FourLetterWord(ox_cluster::four_letter_word::FourLetterWordArgs),
    /// Diagnose, explain and repair faults
    Doctor(doctor::DoctorArgs),
    /// Make a member resynchronize from the ensemble at its next start
    ///
    /// Restart the member as usual within one hour. If its data is corrupt or conflicts with the
    /// leader's, it is quarantined and replaced. The server may be running.
    RepairFromPeers(repair_from_peers::RepairFromPeersArgs),
    /// Declare a stopped server's data authoritative when no leader can be elected
    ///
    /// The other members can then be repaired from this server. Without --yes, prints the plan,
    /// changes nothing and exits with 3.
    Recover(recover::RecoverArgs),
    /// Back up a running ensemble or a data directory, or verify backups
    ///
    /// The source is not modified, and its server may be running. Exits with 0 if the backup is intact,
    /// 1 if no backup was made, and 3 if the backup or its source data is corrupt.
    Backup(backup::BackupArgs),
    /// Restore a backup or an earlier state, to a new data directory or into a running ensemble
    ///
    /// A backup that was taken despite a digest mismatch is restored, but the exit code is 3. With
    /// --into, also exits with 3 if a sequence counter cannot be restored, even in a preview. With
    /// --undo, also exits with 3 if it keeps a znode, or warns about a version or a counter.
    Restore(restore::RestoreArgs),
    /// Evaluate Oxkeeper against an existing installation, without changing it
    #[command(subcommand)]
    Trial(ox_trial::TrialCommand),
    /// Confirm that Apache ZooKeeper may be started on a stopped server's data
    ///
    /// Waits for the server to exit, and changes nothing. Exits with 0 if the rollback is safe, and
    /// otherwise with 3, the reason and the remedy.
    RollbackCheck(rollback_check::RollbackCheckArgs),
    /// Create a Java home whose bin/java starts Oxkeeper instead of Apache ZooKeeper
    ///
    /// Set JAVA_HOME to DIR, or JAVA to DIR/bin/java, for the server's launcher. Oxkeeper then gets
    /// every system property that the JVM would have received, and other Java programs run in the
    /// real JVM. Run this again to record another Java home or Oxkeeper binary.
    JavaStandIn(stand_in::create::JavaStandInArgs),
    /// Compare the znodes of two servers, data directories or backups
    ///
    /// Files with a common history are compared at their last common zxid. Exits with 0 if the
    /// znodes are equal, 3 if they differ, 4 if no difference was found but some data could not be
    /// compared, and 1 if a target cannot be read.
    Compare(compare::CompareArgs),
    /// List the logged changes to a znode, with their clients and the previous values
    ///
    /// Given a running member's zoo.cfg, asks the ensemble for the clients' addresses.
    /// Exits with 0 if the history is complete since the oldest log, 3 if changes may be missing, and
    /// 1 if the files cannot be read.
    History(history::HistoryArgs),
    /// Export a subtree as text
    ///
    /// The output is deterministic, so it can be diffed and kept under version control. Ephemeral
    /// znodes are skipped.
    Export(export::ExportArgs),
    /// Import a subtree from an export file into a running ensemble
    ///
    /// Prints the changes, and applies them only with --yes. Znodes in the subtree that are not in the
    /// file are deleted, except for ephemeral znodes. Exits with 3 if a sequence counter cannot be
    /// restored, even in a preview.
    Import(import::ImportArgs),
    /// Copy an idle server over the client protocol into a new data directory
    ///
    /// Keeps versions, times, zxids, ACLs and sequence counters, and skips ephemeral znodes. Writes
    /// nothing and exits with 1 if a znode cannot be read or changes during the copy.
    Copy(copy::CopyArgs),
    /// Inspect and recover transaction logs
    ///
    /// Exits with 0 if the logs are intact, 3 if they are corrupt or records are missing, and 1 if they
    /// cannot be read.
    Log(log::LogArgs),
    /// Inspect, compare and convert snapshots
    ///
    /// Exits with 0 if the snapshot is intact or the inputs are equal, 3 if it is corrupt or they
    /// differ, and 1 if an input cannot be read.
    Snapshot(snapshot::SnapshotArgs),
    /// Delete old snapshots and the transaction logs that only they need
    Purge(purge::PurgeArgs),
    /// Run a temporary server or ensemble for tests
    ///
    /// Uses free ports and a temporary directory, and exits when standard input is closed.
    TestServer(ox_test_server::TestServerArgs),
    /// Run as the entry point of a container
    ///
    /// Generates the configuration from the environment variables of the official ZooKeeper image, then
    /// runs the server or another of that image's commands.
    ContainerEntrypoint(ox_container::official::EntrypointArgs),
    /// Print the version
    Version,
    /// Run an internal step of the drop-in image or the Helm chart
    #[command(hide = true, subcommand)]
    Container(ox_container::ContainerCommand),
    /// Run one of Apache ZooKeeper's file tools, for the scripts in `bin`
    #[command(hide = true)]
    JavaToolkit(java_toolkit::JavaToolkitArgs),
    /// List a server's system properties, for the scripts in `bin`
    #[command(hide = true)]
    JvmProperties(jvm_properties::JvmPropertiesArgs),
    /// Run one member of a `test-server` ensemble
    #[command(hide = true)]
    TestMember {
        #[command(flatten)]
        member: ox_test_server::TestMemberArgs,
        #[command(flatten)]
        serve: serve::ServeArgs,
    },
    /// Write man pages and shell completions, for packaging
    #[command(hide = true)]
    GenerateManuals(manuals::GenerateManualsArgs),
}

fn parse_arguments() -> Result<Oxkeeper, clap::Error> {
    let matches = help::group_subcommands(Oxkeeper::command()).try_get_matches();
    let parsed = matches.and_then(|matches| Oxkeeper::from_arg_matches(&matches));
    parsed.or_else(|error| {
        let lacks_argument = matches!(
            error.kind(),
            ErrorKind::MissingRequiredArgument
                | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
        );
        let arguments: Vec<_> = std::env::args_os().collect();
        let target = access::default_target().filter(|_| {
            lacks_argument && !default_target::has_target(Oxkeeper::command(), &arguments)
        });
        match target.and_then(|target| default_target::insert_target(arguments, &target)) {
            Some(arguments) => Oxkeeper::try_parse_from(arguments),
            None => Err(error),
        }
    })
}

fn main() -> ExitCode {
    #[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
    static_glibc::disable_nss_modules();
    #[cfg(all(feature = "jemalloc", target_os = "linux"))]
    allocator::install_hooks();
    #[cfg(panic = "unwind")]
    panics::abort_on_panic();
    if let Some(code) = stand_in::run_if_invoked_as_java() {
        return code;
    }
    if let Some(arguments) = ox_container::official::args_if_invoked_as_script() {
        return ox_container::official::run(&arguments);
    }
    let command = match parse_arguments() {
        Ok(parsed) => parsed.command,
        // clap would put the program name before the line that scripts parse.
        Err(error) if error.kind() == ErrorKind::DisplayVersion => Command::Version,
        Err(error) => help::improve_suggestions(error, &Oxkeeper::command()).exit(),
    };
    match command {
        Command::Serve(arguments) => serve::run(&arguments),
        Command::Version => version::run(),
        Command::ContainerEntrypoint(arguments) => ox_container::official::run(&arguments),
        Command::Container(step) => ox_container::run(&step),
        Command::Purge(arguments) => purge::run(&arguments),
        Command::Log(arguments) => log::run(&arguments),
        Command::Snapshot(arguments) => snapshot::run(&arguments),
        Command::JavaToolkit(arguments) => java_toolkit::run(&arguments),
        Command::JavaStandIn(arguments) => stand_in::create::run(&arguments),
        Command::JvmProperties(arguments) => jvm_properties::run(&arguments),
        Command::Trial(command) => ox_trial::run(command),
        Command::RollbackCheck(arguments) => rollback_check::run(&arguments),
        Command::Compare(arguments) => compare::run(arguments),
        Command::History(arguments) => history::run(&arguments),
        Command::Backup(arguments) => backup::run(&arguments),
        Command::Restore(arguments) => restore::run(&arguments),
        Command::RepairFromPeers(arguments) => repair_from_peers::run(&arguments),
        Command::Recover(arguments) => recover::run(&arguments),
        Command::Doctor(arguments) => doctor::run(&arguments, stand_in::check_running_server),
        Command::Export(arguments) => export::run(&arguments),
        Command::Copy(arguments) => copy::run(&arguments),
        Command::Import(arguments) => import::run(&arguments),
        Command::FourLetterWord(arguments) => ox_cluster::four_letter_word::run(&arguments),
        Command::Status(arguments) => status::run(&arguments),
        Command::Cluster(command) => ox_cluster::run(&command),
        Command::Shell(arguments) => ox_shell::run(arguments),
        Command::TestServer(arguments) => ox_test_server::run(&arguments),
        Command::GenerateManuals(arguments) => manuals::run(&arguments, &Oxkeeper::command()),
        Command::TestMember { member, serve } => {
            ox_test_server::run_member(&member, |service| serve::run_with_service(&serve, service))
        }
    }
}
