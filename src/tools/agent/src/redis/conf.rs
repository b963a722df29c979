//! Reads a `redis.conf` as Redis does, for the few directives that concern the agent.

use crate::model::FILE_BYTES_MAX;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

const INCLUDE_DEPTH_MAX: usize = 16;

/// One directive.
#[derive(Debug)]
pub(super) struct Line {
    /// In lower case.
    pub(super) name: String,
    pub(super) arguments: Vec<String>,
    /// As it was written.
    pub(super) text: String,
    /// `FILE:LINE`.
    pub(super) place: String,
}

#[derive(Debug)]
pub(super) struct Conf {
    /// The file's lines, with those of included files in place of each `include`.
    pub(super) lines: Vec<Line>,
    /// The file itself, and those that it includes.
    pub(super) files: Vec<PathBuf>,
    /// Where Redis would run with this file alone, and so where relative paths start.
    pub(super) directory: PathBuf,
}

impl Conf {
    pub(super) fn read(path: &Path, directory: &Path) -> Result<Conf, String> {
        let mut conf = Conf {
            lines: Vec::new(),
            files: Vec::new(),
            directory: directory.to_owned(),
        };
        conf.include(path, 0).map(|()| conf)
    }

    fn include(&mut self, path: &Path, depth: usize) -> Result<(), String> {
        let failed = |problem: &dyn std::fmt::Display| format!("{}: {problem}", path.display());
        let text =
            host::encoding::read_lossy(path, FILE_BYTES_MAX).map_err(|error| failed(&error))?;
        self.files.push(path.to_owned());
        for (number, line) in (1..).zip(text.lines()) {
            if line.trim_ascii().is_empty() || line.trim_ascii().starts_with('#') {
                continue;
            }
            let mut words = split(line)
                .ok_or_else(|| failed(&format!("line {number} has unbalanced quotes")))?;
            let name = words
                .remove(0)
                .to_lowercase()
                .replace("slave", "replica")
                .replace("primary", "master");
            if name == "dir" {
                self.directory.extend(words.first());
            }
            match (name.as_str(), words.first()) {
                ("include", _) if depth == INCLUDE_DEPTH_MAX => {
                    return Err(failed(&"it includes itself"));
                }
                ("include", Some(pattern)) if pattern.contains(['*', '?', '[']) => {
                    let pattern = self.directory.join(pattern);
                    for path in glob::glob(&pattern.to_string_lossy())
                        .map_err(|error| failed(&error))?
                        .flatten()
                    {
                        self.include(&path, depth + 1)?;
                    }
                }
                ("include", Some(path)) => self.include(&self.directory.join(path), depth + 1)?,
                _ => self.lines.push(Line {
                    name,
                    arguments: words,
                    text: line.to_owned(),
                    place: format!("{}:{number}", path.display()),
                }),
            }
        }
        Ok(())
    }

    /// The arguments of every line with this directive, the last first.
    pub(super) fn all(&self, directive: &str) -> impl Iterator<Item = &[String]> {
        self.lines
            .iter()
            .rev()
            .filter(move |line| line.name == directive)
            .map(|line| line.arguments.as_slice())
    }

    /// The value that is in effect, unless it is empty.
    pub(super) fn get(&self, directive: &str) -> Option<&str> {
        Some(self.all(directive).next()?.first()?.as_str()).filter(|value| !value.is_empty())
    }

    pub(super) fn is(&self, directive: &str, value: &str) -> bool {
        self.get(directive)
            .is_some_and(|own| own.eq_ignore_ascii_case(value))
    }

    pub(super) fn path(&self, directive: &str) -> Option<PathBuf> {
        Some(self.directory.join(self.get(directive)?))
    }

    /// A command's name after `rename-command`; empty if it is disabled.
    pub(super) fn command<'a>(&'a self, name: &'a str) -> &'a str {
        let renamed = self.all("rename-command").find_map(|words| match words {
            [old, new] if old.eq_ignore_ascii_case(name) => Some(new.as_str()),
            _ => None,
        });
        match renamed {
            Some("") if name == "REPLICAOF" => self.command("SLAVEOF"),
            _ => renamed.unwrap_or(name),
        }
    }
}

/// Whether a file begins with a byte order mark, or as UTF-16 does without one. Redis reads neither.
pub(super) fn is_misencoded(path: &Path) -> bool {
    let mut head = [0; 3];
    File::open(path)
        .and_then(|mut file| file.read_exact(&mut head))
        .is_ok()
        && matches!(
            head,
            [0xef, 0xbb, 0xbf] | [0xff, 0xfe, _] | [0xfe, 0xff, _] | [0, _, _] | [_, 0, _]
        )
}

/// The words of a line. Unlike in a shell, `#` and `\` are ordinary characters outside quotes.
fn split(line: &str) -> Option<Vec<String>> {
    let mut bytes = line.bytes().peekable();
    let mut words = Vec::new();
    let mut word: Option<Vec<u8>> = None;
    let mut quote = None;
    while let Some(byte) = bytes.next() {
        if quote.is_none() && byte.is_ascii_whitespace() {
            words.extend(word.take());
            continue;
        }
        let word = word.get_or_insert_default();
        match (quote, byte) {
            (None, b'"' | b'\'') => quote = Some(byte),
            (Some(open), _) if open == byte => quote = None,
            (Some(b'\''), b'\\') => word.push(bytes.next_if_eq(&b'\'').unwrap_or(byte)),
            (Some(_), b'\\') => word.push(unescape(&mut bytes)?),
            _ => word.push(byte),
        }
    }
    quote.is_none().then(|| {
        words
            .iter()
            .chain(&word)
            .map(|word| String::from_utf8_lossy(word).into_owned())
            .collect()
    })
}

fn unescape(rest: &mut (impl Iterator<Item = u8> + Clone)) -> Option<u8> {
    Some(match rest.next()? {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'a' => 0x07,
        b'b' => 0x08,
        b'x' => match u8::from_str_radix(
            &rest.clone().take(2).map(char::from).collect::<String>(),
            16,
        ) {
            Ok(byte) => rest.nth(1).map(|_| byte)?,
            Err(_) => b'x',
        },
        other => other,
    })
}

/// A value as one word.
pub(super) fn quote(value: &str) -> String {
    format!("\"{}\"", value.as_bytes().escape_ascii())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_read_as_redis_reads_them() {
        for (written, password) in [
            (r"#a\b", r"#a\b"),
            (r#""a \"b\x21\xz""#, "a \"b!xz"),
            (r"'it\'s \n'", r"it's \n"),
            ("''", ""),
            ("pä", "pä"),
        ] {
            assert_eq!(
                split(&format!(" requirepass\t{written} \r")).unwrap(),
                ["requirepass", password]
            );
            assert_eq!(split(&quote(password)).unwrap(), [password]);
        }
        assert_eq!(split("requirepass \"a"), None);
    }

    #[test]
    fn later_lines_and_included_files_win() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("redis.conf");
        std::fs::write(
            &path,
            "requirepass a\n# it's\ninclude *.inc\nrename-command replicaof ''\n",
        )
        .unwrap();
        std::fs::write(
            directory.path().join("a.inc"),
            "RequirePass b\nslave-read-only NO",
        )
        .unwrap();
        let conf = Conf::read(&path, directory.path()).unwrap();
        assert_eq!(
            (conf.get("requirepass"), conf.command("REPLICAOF")),
            (Some("b"), "SLAVEOF")
        );
        assert!(conf.is("replica-read-only", "no"));
        std::fs::write(&path, "include redis.conf").unwrap();
        assert!(
            Conf::read(&path, directory.path())
                .unwrap_err()
                .contains("includes itself")
        );
    }
}
