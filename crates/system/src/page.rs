//! The text that INFO answers: `name:value` lines under headings.

use std::fmt::{Display, Write};

/// Builds the text of an INFO reply.
#[derive(Default)]
pub struct InfoPage {
    /// The lines written so far.
    pub text: String,
}

impl InfoPage {
    /// Appends one `name:value` line.
    pub fn field(&mut self, name: &str, value: impl Display) {
        let _ = write!(self.text, "{name}:{value}\r\n");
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
