//! Keeps text from users and other programs from forging a line in a log, or from controlling a terminal.

use std::fmt::{self, Display, Write};

/// Displays a message with its further lines indented, and with other control characters escaped.
pub struct OneEntry<T>(pub T);

struct Escaping<'a, 'b>(&'a mut fmt::Formatter<'b>);

impl Write for Escaping<'_, '_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        text.chars().try_for_each(|character| match character {
            '\n' => self.0.write_str("\n    "),
            _ if character.is_control() && character != '\t' => {
                character.escape_default().fmt(self.0)
            }
            _ => self.0.write_char(character),
        })
    }
}

impl<T: Display> Display for OneEntry<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(Escaping(formatter), "{}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_begins_a_line() {
        let shown = OneEntry("a\n2027 ERROR b\r\u{1b}[2J\u{8ba2}").to_string();
        assert_eq!(shown, "a\n    2027 ERROR b\\r\\u{1b}[2J\u{8ba2}");
    }
}
