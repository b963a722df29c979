//! Entry point of the server; see `cmd::server`.

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    cmd::server::configure_allocator();
    let code = cmd::server::run(std::env::args_os(), std::env::vars_os());
    // The instrumented build of bin/pgo.sh writes its profile in an exit handler.
    if option_env!("WRITES_PROFILE").is_some() {
        return code.into();
    }
    // Exit without running C++ exit handlers: RocksDB's destroy state that its threads still use after a second signal
    // abandoned the shutdown, which crashes. All output is already flushed.
    signal_hook::low_level::exit(i32::from(code))
}
