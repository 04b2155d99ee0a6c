//! The command line: `redoubt-server [file] [-] [--name value ...]`, with the rules of redis-server.
//!
//! Rules: <https://redis.io/docs/latest/operate/oss_and_stack/management/config/#passing-arguments-using-the-command-line>

use redoubt_config::{Config, FileError, LoadError, split_words};
use std::path::PathBuf;

/// The action that the command line asks for.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum CliCommand {
    /// Run the server.
    Run(ConfigSources),
    /// Read the configuration, say whether it is good, and end.
    CheckConfig(ConfigSources),
    /// Run one of the commands of `redoubt_tools`.
    Tool,
    /// Print the version.
    Version,
    /// Print how to use it.
    Help,
}

/// Sources of the configuration, lowest precedence first.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ConfigSources {
    /// A file.
    pub(crate) file: Option<PathBuf>,
    /// Standard input, after the file.
    pub(crate) stdin: bool,
    /// Options: the name of a setting, then its values.
    pub(crate) options: Vec<Vec<String>>,
}

/// Error for an attempt to start a Sentinel. A data server must not start in its place.
pub(crate) const NO_SENTINEL: &str = "Redoubt has no separate Sentinel: keep Redis's redis-sentinel here, or set 'ha-enabled \
    yes' on the servers, which then answer Sentinel clients on port 26379";

/// True if the first argument is meant as a command, spelled rightly or not. A configuration file may have the name of one.
fn names_command(args: &[String]) -> bool {
    let (name, file) = (&args[0], std::fs::metadata(&args[0]));
    if !redoubt_tools::is_command(name) {
        return file.is_err() && !name.starts_with('-') && !name.contains(['/', '.']);
    }
    let is_text = file.is_ok_and(|file| file.is_file() && (1..1 << 20).contains(&file.len()));
    !is_text || sources(args).and_then(|sources| load(&sources, || Ok(String::new()))).is_err()
}

/// Understands the arguments after the program's name. The error is for the operator.
pub(crate) fn parse(args: &[String]) -> Result<CliCommand, String> {
    match args {
        [one] if one == "-v" || one == "--version" => return Ok(CliCommand::Version),
        [one] if one == "-h" || one == "--help" => return Ok(CliCommand::Help),
        [_, ..] if names_command(args) => return Ok(CliCommand::Tool),
        [check, help] if check == "--check-config" && (help == "-h" || help == "--help") => {
            return Ok(CliCommand::Help);
        }
        [check, rest @ ..] if check == "--check-config" => {
            return Ok(CliCommand::CheckConfig(sources(rest)?));
        }
        _ => {}
    }
    if args.iter().any(|arg| arg == "--sentinel") {
        return Err(NO_SENTINEL.into());
    }
    if let Some(refused) = args.iter().find(|arg| matches!(arg.as_str(), "--test-memory" | "--check-system"))
    {
        return Err(format!("{refused} is not supported: see --help"));
    }
    sources(args).map(CliCommand::Run)
}

fn sources(mut args: &[String]) -> Result<ConfigSources, String> {
    let mut sources = ConfigSources::default();
    if let [first, rest @ ..] = args
        && !first.starts_with('-')
    {
        sources.file = Some(PathBuf::from(first));
        args = rest;
    }
    // Set when an option still waits for its first value: that may begin with dashes too.
    let mut waits = false;
    for (at, arg) in args.iter().enumerate() {
        let next_is_option = args.get(at + 1).is_none_or(|next| next.starts_with("--"));
        match (arg.strip_prefix("--"), sources.options.last_mut()) {
            (Some(option), _) if !waits => {
                let words = split_words(option).filter(|words| !words.is_empty());
                let mut words = words.ok_or_else(|| format!("'{arg}' is no option"))?;
                waits = words.len() == 1;
                if waits && words[0].eq_ignore_ascii_case("save") && next_is_option {
                    // "--save" alone has always meant "no snapshots".
                    words.push(String::new());
                    waits = false;
                }
                sources.options.push(words);
            }
            _ if arg == "-" && !waits && (at == 0 || at + 1 == args.len()) => sources.stdin = true,
            (_, Some(option)) => {
                option.push(arg.clone());
                waits = false;
            }
            // Redis takes the first setting without its dashes, when it stands behind the file.
            (_, None) => sources.options.push(vec![arg.clone()]),
        }
    }
    Ok(sources)
}

/// Returns for each of a server's arguments how many of its first bytes other users may see: none of a password or of a user's rules.
pub(crate) fn public_lengths(args: &[String]) -> Vec<usize> {
    // `waits`: the option has no value yet, so the next argument is one even if it begins with dashes.
    let (mut is_secret, mut waits) = (false, false);
    let length = |arg: &String| {
        let name = arg.split_ascii_whitespace().next().unwrap_or_default();
        let setting = name.trim_start_matches("--");
        let names_secret = Config::is_secret(setting) || setting.eq_ignore_ascii_case("user");
        // Redis takes the first setting without its dashes.
        if (is_secret && waits) || !(arg.starts_with("--") || (names_secret && !is_secret)) {
            waits = false;
            return if is_secret { 0 } else { arg.len() };
        }
        (is_secret, waits) = (names_secret, name == arg);
        if is_secret { name.len() + 1 } else { arg.len() }
    };
    args.iter().map(length).collect()
}

/// Reads the configuration from everywhere the command line names. `stdin` reads the standard input to its end.
pub(crate) fn load(
    sources: &ConfigSources,
    stdin: impl FnOnce() -> std::io::Result<String>,
) -> Result<Config, String> {
    let mut config = Config::new();
    let mut reader = config.reader().in_parts();
    if let Some(file) = &sources.file {
        reader.file(file).map_err(|error| match error {
            LoadError::Line(error) => fatal(&error),
            LoadError::Open { .. } => error.to_string(),
        })?;
    }
    if sources.stdin {
        let text = stdin().map_err(|error| format!("Fatal error, can't read the standard input: {error}"))?;
        reader.stdin(&text).map_err(|error| fatal(&error))?;
    }
    for option in &sources.options {
        reader.option(option).map_err(|error| fatal(&error))?;
    }
    reader.finish().map_err(|error| fatal(&error))?;
    if let Some(file) = &sources.file {
        config.set_file(std::path::absolute(file).unwrap_or_else(|_| file.clone()));
    }
    Ok(config)
}

fn fatal(error: &FileError) -> String {
    format!(
        "\n*** FATAL CONFIG FILE ERROR (Redoubt {}) ***\n{error}",
        redoubt_engine::version::REDOUBT_VERSION
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(line: &str) -> Vec<String> {
        split_words(line).unwrap()
    }

    fn options(line: &str) -> Vec<String> {
        match parse(&args(line)) {
            Ok(CliCommand::Run(sources)) => sources.options.iter().map(|option| option.join("|")).collect(),
            other => panic!("{other:?}"),
        }
    }

    fn run(line: &str) -> Result<Config, String> {
        let CliCommand::Run(sources) = parse(&args(line))? else { panic!("not run") };
        load(&sources, || Ok("hz 20\nport 5\n".into()))
    }

    fn get(config: &Config, name: &str) -> String {
        config.get(&[name])[0].1.clone()
    }

    #[test]
    fn one_word_requests() {
        assert_eq!(parse(&args("-v")), Ok(CliCommand::Version));
        assert_eq!(parse(&args("--version")), Ok(CliCommand::Version));
        assert_eq!(parse(&args("--help")), Ok(CliCommand::Help));
        for line in ["help", "migrate --help", "stauts"] {
            assert_eq!(parse(&args(line)), Ok(CliCommand::Tool));
        }
        assert_eq!(parse(&args("--check-config")), Ok(CliCommand::CheckConfig(ConfigSources::default())));
        assert!(parse(&args("--sentinel")).is_err());
        assert!(redoubt_tools::help("redis-server").contains("redis-server --port 7777"));
    }

    #[test]
    fn options_take_values_until_the_next() {
        assert_eq!(
            options("--port 7000 --bind 1.1.1.1 -::1 --hz 5"),
            ["port|7000", "bind|1.1.1.1|-::1", "hz|5"]
        );
        assert_eq!(options("--requirepass --secret --port 1"), ["requirepass|--secret", "port|1"]);
        assert_eq!(options("'--port 7000' '--save 1 2'"), ["port|7000", "save|1|2"]);
        assert_eq!(options("--save '' --port 1"), ["save|", "port|1"]);
        assert_eq!(options("--save --port 1"), ["save|", "port|1"]);
        assert_eq!(options("--save"), ["save|"]);
        assert_eq!(options("a.conf loglevel verbose '--hz 5'"), ["loglevel|verbose", "hz|5"]);
    }

    #[test]
    fn standard_input_comes_before_options() {
        let config = run("- --port 6").unwrap();
        assert_eq!((get(&config, "hz"), get(&config, "port")), ("20".into(), "6".into()));
        assert_eq!(get(&run("--port 6 -").unwrap(), "port"), "6");
        assert_eq!(get(&run("--save 60 1 --save 30 2").unwrap(), "save"), "60 1 30 2");
    }

    #[test]
    fn errors_name_the_place() {
        let error = run("--foo 1").unwrap_err();
        assert!(error.contains("*** FATAL CONFIG FILE ERROR (Redoubt "), "{error}");
        assert!(error.contains(">>> 'foo \"1\"'\nBad directive or wrong number of arguments"), "{error}");
        assert!(run("--port").unwrap_err().contains("wrong number of arguments"));
        let error = run("/does/not/exist.conf --port 1").unwrap_err();
        assert_eq!(
            error,
            "Fatal error, can't open config file '/does/not/exist.conf': No such file or directory"
        );
        assert!(run("- stray").unwrap_err().contains(">>> 'stray'\nBad directive"));
    }
}
