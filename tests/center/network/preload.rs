//! The programs start with a preloaded library that calls the allocator before `main`.

use std::process::Command;

use anyhow::{Result, ensure};
use harness::{Kind, Options, Server, binary, clock, launch};

use super::run;

#[test]
fn both_programs_run_with_libfaketime() -> Result<()> {
    let options = Options {
        clock: true,
        ..Options::default()
    };
    let server = Server::start(Kind::Center, options)?;
    let mut ctl = server.ctl().command("kv put a 1")?;
    ctl.env("LD_PRELOAD", clock::library()?);
    run(&mut ctl)?;
    // Both builds of the library, with their default settings.
    for name in ["libfaketime.so.1", "libfaketimeMT.so.1"] {
        let mut server = launch::command()?;
        server.env("LD_PRELOAD", clock::library()?.with_file_name(name));
        run(server.env("FAKETIME", "+1d").arg("--version"))?;
    }
    Ok(())
}

/// Memory from one allocator must never reach the other; see build.rs.
#[test]
fn cxx_allocates_with_mimalloc_and_c_does_not() -> Result<()> {
    let symbols = |which: &str| {
        let mut nm = Command::new("nm");
        nm.args(["--dynamic", "--format=just-symbols", which]);
        run(nm.arg(binary::placement_center()?))
    };
    let (exported, imported) = (symbols("--defined-only")?, symbols("--undefined-only")?);
    let has = |symbols: &str, start: &str| symbols.lines().any(|symbol| symbol.starts_with(start));
    for operator in ["_Znw", "_Zna", "_Zdl", "_Zda"] {
        ensure!(
            has(&exported, operator) && !has(&imported, operator),
            "{operator}"
        );
    }
    ensure!(has(&imported, "free@") && !has(&imported, "malloc_usable_size"));
    Ok(())
}
