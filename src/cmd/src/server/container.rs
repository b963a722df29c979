//! `placement-center member`, which the image installs as `placement-member`: a server of a set that is configured by
//! the `MEMBER_*` variables of docs/guides/kubernetes.md.

use std::collections::BTreeMap;
use std::ffi::OsString;

use anyhow::anyhow;
use placement_center::set::{self, Pod};
use tokio::runtime::Builder;

use super::{code, fail, run_server};

const USAGE: &str = "usage: placement-member run [SERVER FLAG...] | placement-member restore [RESTORE FLAG...] <BACKUP";

/// Runs the `words` after `member`, and returns the exit code.
pub fn run(
    program: &OsString,
    words: &[OsString],
    mut environment: BTreeMap<OsString, OsString>,
) -> u8 {
    let Some((verb, flags)) = words
        .split_first()
        .filter(|(verb, _)| *verb == "run" || *verb == "restore")
    else {
        return fail(code::WRONG_CONFIGURATION, &anyhow!(USAGE));
    };
    match Pod::configure(&mut environment) {
        Ok(pod) if verb == "run" => run_server(
            [program].into_iter().chain(flags).cloned(),
            environment,
            Some(pod),
        ),
        Ok(pod) => restore(&pod, flags).unwrap_or_else(|error| fail(code::FAILED, &error)),
        Err(error) => fail(code::WRONG_CONFIGURATION, &error),
    }
}

fn restore(pod: &Pod, flags: &[OsString]) -> anyhow::Result<u8> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let status = runtime.block_on(set::restore(pod, flags))?;
    Ok(status
        .code()
        .and_then(|code| code.try_into().ok())
        .unwrap_or(code::FAILED))
}
