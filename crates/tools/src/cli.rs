//! The commands, with their help and examples.

use crate::backup::{self, BackupOptions, RestoreOptions};
use crate::connection::NodeOptions;
use crate::demo::{self, DemoOptions};
use crate::error::ToolError;
use crate::migrate::{self, MigrateOptions};
use crate::operations::{self, FailoverOptions, PromoteOptions, RemoveOptions};
use crate::probe;
use crate::status::{self, StatusOptions};
use clap::{CommandFactory, Parser, Subcommand};
use std::io::Write;
use std::process::ExitCode;

const PROGRAM: &str = "redoubt-server";

const OVERVIEW: &str = "\
Usage: {name} [/path/to/redis.conf] [--setting value ...] [-]
       {name} <COMMAND> [OPTIONS]
       {name} --check-config [/path/to/redis.conf] [--setting value ...]
       {name} --check-rdb | --check-aof <FILE>
       {name} -v | --version

Without a command, runs the server. Settings are those of redis.conf, and - reads them from standard input.

Commands:
{subcommands}

Examples:
  {name} --port 7777
  {name} /etc/redoubt.conf --loglevel verbose
  echo 'maxmemory 128mb' | {name} -
  {name} help status
";

/// A command with its options.
#[derive(Debug, Parser)]
#[command(name = PROGRAM, help_template = OVERVIEW, args_override_self = true)]
pub(crate) enum ToolCommand {
    /// Shows the nodes, the last failovers, and which failures the deployment survives
    #[command(
        after_help = "Exit code: 0 healthy; 2 serving, but something needs attention; 1 failing or out of reach.\n\n\
        Examples:\n  redoubt-server status -h a.example\n  redoubt-server status --json --report report.json"
    )]
    Status(StatusOptions),
    /// Makes a replica the primary, and waits until it serves
    #[command(after_help = "Example:\n  redoubt-server failover --to b.example:6379")]
    Failover(FailoverOptions),
    /// Takes a node out of its deployment for good, and stops it
    #[command(
        after_help = "On Kubernetes, scale the StatefulSet instead.\n\nExample:\n  redoubt-server remove-node -h a.example d.example:6379"
    )]
    RemoveNode(RemoveOptions),
    /// Lets a standby take writes after its source is lost
    #[command(
        after_help = "For a planned switch, use migrate.\n\nExample:\n  redoubt-server promote -h standby.example"
    )]
    Promote(PromoteOptions),
    /// Checks that a server answers, as it does while it loads
    #[command(after_help = "Example:\n  redoubt-server ping -p 6380")]
    Ping(NodeOptions),
    /// Checks that a node has all data and is ready for clients
    #[command(after_help = "Example:\n  redoubt-server health -h a.example --tls --cacert ca.crt")]
    Health(NodeOptions),
    /// Compares all copies of the data
    #[command(after_help = "Example:\n  redoubt-server verify -h a.example")]
    Verify(NodeOptions),
    /// Saves all data of a running server, deployment or cluster
    #[command(
        after_help = "Examples:\n  redoubt-server backup --from redis://:secret@a.example backup.rdb\n  \
        redoubt-server backup --keep 7 --from redis://a.example s3://bucket/prefix"
    )]
    Backup(BackupOptions),
    /// Writes a backup into a running server, deployment or cluster
    #[command(
        after_help = "Examples:\n  redoubt-server restore --merge --to redis://:secret@a.example backup.rdb\n  \
        redoubt-server restore --users --settings -a secret --to redis://new.example backup.rdb"
    )]
    Restore(RestoreOptions),
    /// Moves a running server or deployment to another, or switches to a standby
    #[command(after_help = "Examples:\n  redoubt-server migrate --check --from redis://old.example\n  \
        redoubt-server migrate --from redis://old.example --to redis://new.example --cutover auto")]
    Migrate(MigrateOptions),
    /// Runs three nodes on this machine that fail over
    #[command(after_help = "Example:\n  redoubt-server demo --nodes 5 --appendonly yes")]
    Demo(DemoOptions),
    /// Prints the completions for a shell
    #[command(after_help = "Example:\n  source <(redoubt-server completions bash)")]
    Completions { shell: clap_complete::Shell },
}

/// True if the word is the name of a command.
pub fn is_command(word: &str) -> bool {
    word == "help" || ToolCommand::has_subcommand(word)
}

/// Returns the overview for a program of this name.
pub fn help(program: &str) -> String {
    ToolCommand::command().render_help().to_string().replace(PROGRAM, program)
}

pub(crate) fn parse(mut words: Vec<&str>) -> Result<ToolCommand, clap::Error> {
    // With a value, -h names the host, as in redis-cli.
    if let [_, only @ "-h"] = &mut words[..] {
        *only = "--help";
    }
    if let ["demo", rest @ ..] = &mut words[..] {
        // All words from the first setting on go to the nodes, so the demo's own options have to come first.
        let mut pairs = Vec::from_iter(rest.chunks(2));
        pairs.sort_by_key(|pair| !["--port", "--nodes", "--help", "-h"].contains(&pair[0]));
        let sorted = pairs.concat();
        rest.copy_from_slice(&sorted);
    }
    ToolCommand::try_parse_from([PROGRAM].into_iter().chain(words))
}

/// Runs the command that the arguments after the program's name describe, and returns its exit code.
///
/// # Errors
/// When the arguments are wrong, or the command fails.
pub fn run(args: &[String]) -> Result<ExitCode, ToolError> {
    let command = match parse(args.iter().map(String::as_str).collect()) {
        Ok(command) => command,
        Err(error) if error.use_stderr() => {
            return Err(ToolError::Usage(without_passwords(error.to_string(), args)));
        }
        Err(help) => return Ok(help.print().map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)),
    };
    match command {
        ToolCommand::Status(options) => return status::run(&options),
        ToolCommand::Failover(options) => operations::fail_over(&options)?,
        ToolCommand::RemoveNode(options) => operations::remove_node(&options)?,
        ToolCommand::Promote(options) => operations::promote(&options)?,
        ToolCommand::Ping(node) => println!("{}", probe::ping(&node)?),
        ToolCommand::Health(node) => probe::health(&node).map(|()| println!("ok"))?,
        ToolCommand::Verify(node) => println!("{}", probe::verify(&node)?),
        ToolCommand::Backup(options) => backup::back_up(&options)?,
        ToolCommand::Restore(options) => backup::restore(&options)?,
        ToolCommand::Migrate(options) => migrate::run(options)?,
        ToolCommand::Demo(options) => demo::run(&options).map_err(ToolError::Demo)?,
        ToolCommand::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut ToolCommand::command(), PROGRAM, &mut script);
            std::io::stdout()
                .write_all(&script)
                .map_err(|error| ToolError::File("standard output".into(), error))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Removes the logins of the addresses that an error of clap quotes.
fn without_passwords(error: String, args: &[String]) -> String {
    let logins =
        args.iter().filter_map(|arg| arg.split_once("://").map_or(&**arg, |(_, rest)| rest).rsplit_once('@'));
    logins.fold(error, |error, (login, _)| error.replace(&format!("{login}@"), "...@")).trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<String, String> {
        parse(line.split(' ').collect())
            .map(|command| format!("{command:?}"))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn each_command_has_its_own_help_with_examples_that_parse() {
        for name in ToolCommand::command().get_subcommands().map(clap::Command::get_name) {
            for line in [format!("{name} -h"), format!("{name} --help"), format!("help {name}")] {
                let help = parsed(&line).unwrap_err();
                assert!(
                    help.contains(&format!("Usage: {PROGRAM} {name}")) && help.contains("Example"),
                    "{line}: {help}"
                );
                for example in help.lines().filter_map(|line| line.strip_prefix("  redoubt-server ")) {
                    parsed(example).unwrap();
                }
            }
        }
    }

    #[test]
    fn released_spellings_are_understood() {
        for (line, part) in [
            ("ping -h a -p 1 -p 7 --user u -t 0.5 --pass -x", "port: 7"),
            ("health -a --secret --tls --insecure", "\"--secret\""),
            ("backup --from rediss://a --cert c --cacert ca - --key k --wait 3", "file: \"-\""),
            ("restore --to redis://a x --merge --skip-unknown", "merge: true"),
            ("migrate --check --from redis://a --to redis://b --cutover auto --cutover never", "Never"),
            (
                "demo --appendonly yes --port 8000 --hz -1",
                "port: 8000, nodes: 3, settings: [\"--appendonly\", \"yes\", \"--hz\", \"-1\"]",
            ),
        ] {
            assert!(parsed(line).unwrap().contains(part), "{line}");
        }
    }

    #[test]
    fn mistakes_are_named() {
        for (line, part) in [
            ("stauts", "'status'"),
            ("ping -t 0", "seconds"),
            ("ping --cert c", "--key"),
            ("demo --nodes 10", "1..=9"),
            ("demo --port 50000", "--port"),
            ("backup --from redis://a --merge x", "--merge"),
            ("backup --keep 0 --from redis://a x", "--keep"),
            ("restore --merge --replace --to redis://a x", "--replace"),
            ("migrate --from redis://a", "--to"),
            ("migrate --check --from old:6379", "redis://"),
        ] {
            assert!(parsed(line).unwrap_err().contains(part), "{line}");
        }
        let error =
            run(&["migrate", "--check", "--from", "redis://:hunter2@a:b"].map(String::from)).unwrap_err();
        assert!(!error.to_string().contains("hunter2"), "{error}");
    }
}
