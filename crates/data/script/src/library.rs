//! Libraries of functions: their names, and what their first line says.

use crate::function::FunctionInfo;
use redoubt_resp::split_line;

pub(crate) const NAMES: &str = "Library names can only contain letters, numbers, or underscores(_) and must be at least one character long";

/// The description of a loaded function library: its name, and the names, descriptions and flags of its functions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Library {
    /// From its first line.
    pub name: String,
    /// In the order of registration.
    pub functions: Vec<FunctionInfo>,
}

pub(crate) fn is_name(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// Returns the value of a word `name=...` of a library's first line; `None` for another word.
pub fn declared_name(word: &str) -> Option<&str> {
    word.split_once('=').filter(|(key, _)| key.eq_ignore_ascii_case("name")).map(|(_, value)| value)
}

/// The name of a library, and where its code begins.
///
/// # Errors
/// With Redis's texts.
pub fn read_name(code: &[u8]) -> Result<(String, usize), String> {
    let Some(rest) = code.strip_prefix(b"#!") else { return Err("ERR Missing library metadata".into()) };
    let end = rest.iter().position(|byte| *byte == b'\n');
    let (end, words) =
        end.and_then(|end| Some((end, split_line(&rest[..end])?))).ok_or("ERR Invalid library metadata")?;
    let mut words = words.iter().map(String::as_str);
    let engine = words.next().unwrap_or_default();
    if !engine.eq_ignore_ascii_case("lua") {
        return Err(format!("ERR Engine '{engine}' not found"));
    }
    let mut name = None;
    for word in words {
        let Some(value) = declared_name(word) else {
            return Err(format!("ERR Invalid metadata value given: {word}"));
        };
        if name.replace(value).is_some() {
            return Err("ERR Invalid metadata value, name argument was given multiple times".into());
        }
    }
    let name = name.ok_or("ERR Library name was not given")?;
    if !is_name(name) {
        return Err(format!("ERR {NAMES}"));
    }
    // The first line stays as an empty one: errors tell lines.
    Ok((name.to_owned(), end + 2))
}

#[cfg(test)]
mod tests {
    use super::read_name;

    #[test]
    fn the_first_line_names_the_library() {
        assert_eq!(read_name(b"#!lua name=my_lib\nreturn 1"), Ok(("my_lib".into(), 17)));
        for wrong in ["", "#!lua name=x", "#!js name=x\n", "#!lua\n", "#!lua name=a-b\n", "#!lua name=\n"] {
            assert!(read_name(wrong.as_bytes()).is_err(), "{wrong}");
        }
    }
}
