//! TLS of the commands that connect to servers: with the options of redis-cli, `--cacert`, `--cert`, `--key` and `--insecure`.

use redoubt_server::config::Source;
use redoubt_server::remote::{Encryption, Remote};
use std::io;
use std::path::PathBuf;
use std::sync::OnceLock;

/// TLS options of this process, which runs a single subcommand.
static GIVEN: OnceLock<Encryption> = OnceLock::new();

/// The TLS options of the command line parsed so far.
#[derive(Debug, Default)]
pub(crate) struct TlsArgs {
    given: Option<Encryption>,
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
}

impl TlsArgs {
    /// Parses a TLS option, taking its value from `words`. Returns false if `option` is not a TLS option.
    pub(crate) fn take<'a>(
        &mut self,
        option: &str,
        words: &mut impl Iterator<Item = &'a String>,
    ) -> Result<bool, String> {
        if option == "--insecure" {
            self.given.get_or_insert_default().insecure = true;
            return Ok(true);
        }
        if !matches!(option, "--cacert" | "--cert" | "--key") {
            return Ok(false);
        }
        let file = PathBuf::from(words.next().ok_or_else(|| format!("{option} needs a value"))?);
        match option {
            "--cacert" => self.given.get_or_insert_default().ca_file = Some(file),
            "--cert" => self.certificate = Some(file),
            _ => self.key = Some(file),
        }
        Ok(true)
    }

    /// Returns the TLS options that were parsed; `None` if there were none. Fails if only one of `--cert` and `--key`
    /// was given.
    pub(crate) fn finish(mut self) -> Result<Option<Encryption>, String> {
        match (self.certificate, self.key) {
            (None, None) => {}
            (Some(certificate), Some(key)) => {
                self.given.get_or_insert_default().certificate = Some((certificate, key));
            }
            _ => return Err("--cert and --key go together".into()),
        }
        Ok(self.given)
    }
}

/// Splits command-line arguments into the other arguments and the parsed TLS options.
pub(crate) fn split(args: &[String]) -> Result<(Vec<String>, Encryption), String> {
    let (mut files, mut rest) = (TlsArgs::default(), Vec::new());
    let mut words = args.iter();
    while let Some(word) = words.next() {
        if !files.take(word, &mut words)? {
            rest.push(word.clone());
        }
    }
    let given = files.finish()?;
    let encrypts = |word: &String| word.starts_with("rediss:") || word.starts_with("sentinels:");
    if given.is_some() && !rest.iter().any(encrypts) {
        return Err("the address of a server with TLS begins with rediss://".into());
    }
    Ok((rest, given.unwrap_or_default()))
}

/// Makes all connections of this process use these files.
pub(crate) fn use_files(files: &Encryption) {
    let _ = GIVEN.set(files.clone());
}

/// Returns a `Remote` for the server at an address, with the TLS files that `use_files` has set.
pub(crate) fn remote(source: &Source) -> io::Result<Remote> {
    Remote::new(source, GIVEN.get().unwrap_or(&Encryption::default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(line: &str) -> Result<(Vec<String>, Encryption), String> {
        super::split(&line.split(' ').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn options_about_tls_may_stand_anywhere() {
        let (rest, files) = split("--from rediss://a --cert c --cacert ca file --key k").unwrap();
        assert_eq!(rest.join(" "), "--from rediss://a file");
        assert_eq!((files.ca_file, files.certificate), (Some("ca".into()), Some(("c".into(), "k".into()))));
        assert!(split("--from rediss://a --insecure").unwrap().1.insecure);
        for (line, why) in [
            ("--from rediss://a --cert c", "go together"),
            ("--from redis://a --cacert ca", "rediss://"),
            ("--from rediss://a --cacert", "needs a value"),
        ] {
            assert!(split(line).unwrap_err().contains(why), "{line}");
        }
    }
}
