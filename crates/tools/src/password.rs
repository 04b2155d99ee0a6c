//! The password of containers: in the environment, or in a file that the environment names.

use redoubt_config::{Config, decode_text};

/// The variable with which an operator consents to a server without a password. Bitnami's image of Redis has the same.
pub const ALLOW_EMPTY: &str = "ALLOW_EMPTY_PASSWORD";

/// Our variables for passwords, each with its name in Bitnami's image.
const VARIABLES: [(&str, &str); 4] = [
    ("REDOUBT_PASSWORD", "REDIS_PASSWORD"),
    ("REDOUBT_PASSWORD_FILE", "REDIS_PASSWORD_FILE"),
    ("REDOUBT_NODE_PASSWORD", "REDIS_MASTER_PASSWORD"),
    ("REDOUBT_NODE_PASSWORD_FILE", "REDIS_MASTER_PASSWORD_FILE"),
];

/// True if the process runs in one of our images, which set this variable.
pub fn is_in_image() -> bool {
    std::env::var_os("REDOUBT_IN_IMAGE").is_some_and(|value| value == "yes")
}

/// True if the operator consents to a server without a password.
pub fn allows_empty() -> bool {
    std::env::var(ALLOW_EMPTY).is_ok_and(|value| ["yes", "true", "1"].contains(&&*value.to_ascii_lowercase()))
}

/// Returns the names under which a variable is read, in their order. Elsewhere than in an image, Bitnami's names may be meant for a client.
fn names_of(own: &str) -> impl Iterator<Item = &str> {
    let other = VARIABLES.iter().find(|(name, _)| *name == own && is_in_image());
    other.map(|(_, other)| *other).into_iter().chain([own])
}

/// Returns a variable of the environment, unless it is empty.
pub fn variable(name: &str) -> Option<String> {
    names_of(name).find_map(|name| std::env::var(name).ok().filter(|value| !value.is_empty()))
}

/// Checks that no variable for a password is set without giving one, as it is after a typing error in a script.
///
/// # Errors
/// Names such a variable.
pub fn refuse_empty_variables() -> Result<(), String> {
    for name in VARIABLES.iter().flat_map(|(own, _)| names_of(own)) {
        match std::env::var(name) {
            Ok(value) if value.trim().is_empty() && !allows_empty() => {
                return Err(format!("{name} is set, but empty. Give it a value, or remove it"));
            }
            Err(std::env::VarError::NotUnicode(_)) => return Err(format!("{name} is not UTF-8 text")),
            _ => {}
        }
    }
    Ok(())
}

/// The password that the environment has, or the file that it names.
///
/// # Errors
/// When that file cannot be read.
pub fn read(variable: impl Fn(&str) -> Option<String>) -> Result<Option<String>, String> {
    read_either("REDOUBT_PASSWORD", variable)
}

/// Returns the password in the file that the variable `name` with `_FILE` names, or else that of the variable itself.
fn read_either(name: &str, variable: impl Fn(&str) -> Option<String>) -> Result<Option<String>, String> {
    let password =
        read_file(&format!("{name}_FILE"), &variable)?.or_else(|| variable(name).map(without_line_end));
    Ok(password.filter(|password| !password.is_empty()))
}

/// Returns the password in the file that the variable `name` names, if it does.
fn read_file(name: &str, variable: impl Fn(&str) -> Option<String>) -> Result<Option<String>, String> {
    let Some(path) = variable(name).filter(|path| !path.is_empty()) else { return Ok(None) };
    let text = decode_text(&std::fs::read(&path).map_err(|error| format!("{name}: {path}: {error}"))?);
    if text.trim().is_empty() {
        return Err(format!("{name}: {path}: there is no password in it"));
    }
    Ok(Some(without_line_end(text)))
}

fn without_line_end(text: String) -> String {
    text.trim_end_matches(['\r', '\n']).to_owned()
}

/// Returns the configuration with this password in a setting, if that is empty. It counts as no line of the configuration.
fn fill(mut config: Config, name: &str, password: &str) -> Result<Config, String> {
    if config.get(&[name]).iter().all(|(_, value)| value.is_empty()) {
        Config::new()
            .with(name, password)
            .map_err(|error| format!("the password cannot be used: {error}"))?;
        config.note(name, password);
    }
    Ok(config)
}

/// Returns the configuration with the environment's password, if any, as `requirepass` and `masterauth` where these are
/// empty. `REDOUBT_NODE_PASSWORD`, or the file that `REDOUBT_NODE_PASSWORD_FILE` names, has a separate `masterauth`.
///
/// # Errors
/// If a file cannot be read, or the line of the default user would leave the server open all the same.
pub fn add(mut config: Config, variable: impl Fn(&str) -> Option<String>) -> Result<Config, String> {
    if let Some(password) = read_either("REDOUBT_NODE_PASSWORD", &variable)? {
        config = fill(config, "masterauth", &password)?;
    }
    let Some(password) = read(variable)? else { return Ok(config) };
    let lines = config.listed_users()?;
    if lines.iter().any(|user| user.name() == b"default" && user.is_on() && user.needs_no_password()) {
        return Err(
            "the line of the user default lets everybody in without a password, but REDOUBT_PASSWORD or \
                    REDOUBT_PASSWORD_FILE asks for one: remove one of the two"
                .into(),
        );
    }
    fill(fill(config, "requirepass", &password)?, "masterauth", &password)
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
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
        let both =
            |name: &str| from(name).or((name == "REDOUBT_NODE_PASSWORD_FILE").then(|| file.to_owned()));
        let config = add(Config::new(), both).unwrap();
        assert!(
            value(&config, "requirepass") == "pw" && value(&config, "masterauth").starts_with("[package]")
        );
        let missing = add(Config::new(), |name| name.ends_with("FILE").then(|| "/no/such".to_owned()));
        assert!(missing.unwrap_err().contains("/no/such"));
        let empty = add(Config::new(), |name| name.ends_with("FILE").then(|| "/dev/null".to_owned()));
        assert!(empty.unwrap_err().contains("/dev/null: there is no password"));
    }
}
