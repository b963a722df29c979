//! Untyped values from the configuration layers.

use super::quantity::Unit;
use super::spelling;

/// A value before it is parsed as its key's type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Raw {
    /// Exactly what the user wrote, for messages.
    pub text: String,
    /// The parsed form.
    pub form: Form,
}

/// The syntactic form of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Form {
    /// Text of a flag or variable: the key decides what it means.
    Word(String),
    /// A TOML string.
    Text(String),
    /// A TOML integer.
    Whole(i64),
    /// A TOML boolean.
    Switch(bool),
    /// A TOML table whose values are all strings, in its order.
    Table(Vec<(String, String)>),
    /// A TOML array whose values are all strings.
    List(Vec<String>),
    /// Any other TOML value, or an integer that overflows; no key accepts it.
    Other,
}

impl Raw {
    /// A value from a flag or variable. A trailing line ending, as from an env file, is dropped.
    pub fn word(text: &str) -> Raw {
        Raw {
            text: format!("{text:?}"),
            form: Form::Word(text.trim_end_matches(['\r', '\n']).to_owned()),
        }
    }

    /// The value as a non-negative number in `unit`.
    pub fn whole(&self, unit: Unit) -> Option<u64> {
        match &self.form {
            Form::Whole(number) => u64::try_from(*number).ok(),
            _ => unit.parse(self.bare()?),
        }
    }

    /// The value as text.
    pub fn string(&self) -> Option<&str> {
        match &self.form {
            Form::Word(text) | Form::Text(text) => Some(text),
            _ => None,
        }
    }

    /// The text without surrounding spaces, and without the quotes that `docker --env-file` leaves in a variable. Not
    /// for names and secrets, where quotes may be part of the value.
    pub fn bare(&self) -> Option<&str> {
        let text = self.string()?.trim();
        let inside = |quote: char| text.strip_prefix(quote)?.strip_suffix(quote);
        match self.form {
            Form::Word(_) => Some(inside('"').or_else(|| inside('\'')).unwrap_or(text)),
            _ => Some(text),
        }
    }

    /// The value as a boolean.
    pub fn switch(&self) -> Option<bool> {
        match &self.form {
            Form::Switch(on) => Some(*on),
            _ => spelling::switch(self.bare()?),
        }
    }

    /// Texts of an array, or of a text such as `host:port,host:port`; an empty text has none.
    pub fn list(&self) -> Option<Vec<String>> {
        if let Form::List(texts) = &self.form {
            return Some(texts.clone());
        }
        let texts = self.bare()?.split(',').map(str::trim);
        let texts = texts.filter(|text| !text.is_empty());
        Some(texts.map(str::to_owned).collect())
    }

    /// Pairs of a table, or of a text such as `1=host:port,2=host:port`.
    pub fn pairs(&self) -> Option<Vec<(String, String)>> {
        if let Form::Table(pairs) = &self.form {
            return Some(pairs.clone());
        }
        let pair = |text: &String| {
            let (id, address) = text.split_once('=')?;
            Some((id.trim().to_owned(), address.trim().to_owned()))
        };
        let texts = self.list().filter(|texts| !texts.is_empty())?;
        texts.iter().map(pair).collect()
    }
}
