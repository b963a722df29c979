//! Reads the newest lines of the audit log, across rotated files.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

/// Maximum bytes read from each file; a line has a few hundred.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// Maximum number of rotated files to read.
const FILES_MAX: u32 = 10;

/// Where a log is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogFile {
    /// The active file.
    pub path: PathBuf,
    /// The rotation pattern and its base: `{}` stands for a number from the base up, newest first.
    pub rolled: Option<(String, u32)>,
}

impl LogFile {
    /// The last `count` lines, oldest first.
    ///
    /// # Errors
    /// An existing file cannot be read.
    pub fn newest(&self, count: usize) -> io::Result<Vec<String>> {
        let mut found = last_lines(&self.path, count)?.unwrap_or_default();
        let rolled = self.rolled.iter().flat_map(|(pattern, base)| {
            let numbers = *base..base.saturating_add(FILES_MAX);
            numbers.map(move |number| pattern.replace("{}", &number.to_string()))
        });
        for path in rolled {
            let missing = count - found.len();
            if missing == 0 {
                break;
            }
            let Some(mut older) = last_lines(Path::new(&path), missing)? else {
                break;
            };
            older.append(&mut found);
            found = older;
        }
        Ok(found)
    }
}

/// The last lines of a file; `None` if it does not exist.
fn last_lines(path: &Path, count: usize) -> io::Result<Option<Vec<String>>> {
    let mut file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let start = file.metadata()?.len().saturating_sub(FILE_BYTES_MAX);
    file.seek(SeekFrom::Start(start))?;
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    // Skip the first line if the read started mid-file, and the last if it is still being written.
    let whole = text.rfind('\n').map_or("", |end| &text[..end]);
    let cut = usize::from(start > 0);
    let lines: Vec<&str> = whole.lines().skip(cut).collect();
    let newest = &lines[lines.len().saturating_sub(count)..];
    Ok(Some(newest.iter().map(|line| (*line).to_owned()).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn newest_lines_span_rotated_files() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let path = |name: &str| dir.path().join(name);
        let log = LogFile {
            path: path("audit.log"),
            rolled: Some((path("audit.{}.log").display().to_string(), 1)),
        };
        assert_eq!(log.newest(9)?, Vec::<String>::new());
        fs::write(path("audit.2.log"), "a\nb\n")?;
        fs::write(path("audit.1.log"), "c\nd\n")?;
        fs::write(path("audit.log"), "e\nf\nhalf a li")?;
        assert_eq!(log.newest(9)?, ["a", "b", "c", "d", "e", "f"]);
        assert_eq!(log.newest(3)?, ["d", "e", "f"]);
        assert_eq!(log.newest(1)?, ["f"]);
        assert_eq!(log.newest(0)?, Vec::<String>::new());
        let long = format!("{}\nlast\n", "x".repeat(FILE_BYTES_MAX as usize));
        fs::write(path("audit.log"), long)?;
        assert_eq!(
            log.newest(2)?,
            ["d", "last"],
            "a line that is cut is left out"
        );
        Ok(())
    }
}
