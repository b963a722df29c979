//! `snapshot status`: verifies and summarizes a backup.

use std::path::Path;

use super::View;
use crate::Error;
use crate::output::Output;

/// Verifies a backup and prints its summary.
pub fn run(output: &Output, file: &Path) -> Result<(), Error> {
    let backup = super::verify(file, "checking")?;
    Ok(output.print(&View::new(&backup), View::table)?)
}
