//! The password of containers: in the environment, or in a file that the environment names. Another such file has users.

use redoubt_server::SecretFiles;
use redoubt_server::config::{Config, decode_text};

/// The files that the environment names. The server follows their changes.
pub fn files() -> SecretFiles {
    let path = |name: &str| std::env::var_os(name).filter(|path| !path.is_empty()).map(Into::into);
    SecretFiles { password: path("REDOUBT_PASSWORD_FILE"), users: path("REDOUBT_USERS_FILE") }
}

/// The password that the environment has, or the file that it names.
///
/// # Errors
/// When that file cannot be read.
pub fn read(variable: impl Fn(&str) -> Option<String>) -> Result<Option<String>, String> {
    let password = match variable("REDOUBT_PASSWORD_FILE").filter(|path| !path.is_empty()) {
        Some(path) => {
            let text = std::fs::read(&path).map(|bytes| decode_text(&bytes));
            let text = text.map_err(|error| format!("REDOUBT_PASSWORD_FILE: {path}: {error}"))?;
            if text.trim().is_empty() {
                return Err(format!("REDOUBT_PASSWORD_FILE: {path}: there is no password in it"));
            }
            Some(text)
        }
        None => variable("REDOUBT_PASSWORD"),
    };
    let password = password.map(|text| text.trim_end_matches(['\r', '\n']).to_owned());
    Ok(password.filter(|password| !password.is_empty()))
}

/// Returns the configuration with the environment's password, if any, as `requirepass` and `masterauth` where these are
/// empty. Fails if the line of the default user would leave the server open all the same.
pub fn add(mut config: Config, variable: impl Fn(&str) -> Option<String>) -> Result<Config, String> {
    let Some(password) = read(variable)? else { return Ok(config) };
    let lines = config.listed_users()?;
    if lines.iter().any(|user| user.name() == b"default" && user.is_on() && user.needs_no_password()) {
        return Err(
            "the line of the user default lets everybody in without a password, but REDOUBT_PASSWORD or \
                    REDOUBT_PASSWORD_FILE asks for one: remove one of the two"
                .into(),
        );
    }
    for name in ["requirepass", "masterauth"] {
        if config.get(&[name]).iter().all(|(_, value)| value.is_empty()) {
            config = config
                .with(name, &password)
                .map_err(|error| format!("the password cannot be used: {error}"))?;
        }
    }
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_that_lets_everybody_in_contradicts_the_password() {
        let mut config = Config::new();
        config.reader().stdin("user default on nopass +@all").unwrap();
        assert!(add(config.clone(), |_| None).is_ok());
        let refused = add(config, |name| (name == "REDOUBT_PASSWORD").then(|| "pw".to_owned()));
        assert!(refused.unwrap_err().contains("lets everybody in"));
    }

    #[test]
    fn settings_come_first() {
        let value = |config: &Config, name: &str| config.get(&[name])[0].1.clone();
        let from = |name: &str| (name == "REDOUBT_PASSWORD").then(|| "pw\n".to_owned());
        let config = add(Config::new().with("masterauth", "other").unwrap(), from).unwrap();
        assert_eq!(
            (value(&config, "requirepass"), value(&config, "masterauth")),
            ("pw".into(), "other".into())
        );
        assert_eq!(value(&add(Config::new(), |_| None).unwrap(), "requirepass"), "");
        let missing = add(Config::new(), |name| name.ends_with("FILE").then(|| "/no/such".to_owned()));
        assert!(missing.unwrap_err().contains("/no/such"));
        let empty = add(Config::new(), |name| name.ends_with("FILE").then(|| "/dev/null".to_owned()));
        assert!(empty.unwrap_err().contains("/dev/null: there is no password"));
    }
}
