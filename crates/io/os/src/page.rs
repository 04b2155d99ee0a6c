//! The text that INFO answers: `name:value` lines under headings.

use std::fmt::{Display, Write};

/// A writer that replaces line breaks with spaces, so that a client's text cannot begin a line of its own.
pub(crate) struct OneLine<W>(pub(crate) W);

impl<W: Write> Write for OneLine<W> {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        match text.contains(['\r', '\n']) {
            true => self.0.write_str(&text.replace(['\r', '\n'], " ")),
            false => self.0.write_str(text),
        }
    }
}

/// Escapes a client's text for a value of the form `a=1,b=2`, so that it cannot add a part.
pub fn escape_part(text: &str) -> String {
    text.escape_debug().to_string().replace(',', "\\x2c").replace('=', "\\x3d")
}

/// Builds the text of an INFO reply.
#[derive(Default)]
pub struct InfoPage {
    /// The lines written so far.
    pub text: String,
}

impl InfoPage {
    /// Appends one `name:value` line. Line breaks in either become spaces.
    pub fn field(&mut self, name: &str, value: impl Display) {
        let _ = write!(OneLine(&mut self.text), "{name}:{value}");
        self.text.push_str("\r\n");
    }

    /// Appends one line for each name, all with the same value.
    pub fn same(&mut self, names: &[&str], value: impl Display + Copy) {
        names.iter().for_each(|name| self.field(name, value));
    }

    /// Appends a `# title` line, after an empty line unless the page is empty.
    pub fn heading(&mut self, title: &str) {
        if !self.text.is_empty() {
            self.text.push_str("\r\n");
        }
        let _ = write!(self.text, "# {title}\r\n");
    }
}
