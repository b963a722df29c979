//! The agent is copied into other images, so it may need only the libraries that every Rust program needs.

use std::process::Command;

use anyhow::{Result, ensure};
use harness::binary;

#[test]
fn agent_does_not_link_the_cxx_library() -> Result<()> {
    let output = Command::new("ldd")
        .arg(binary::placement_agent()?)
        .output()?;
    let libraries = String::from_utf8(output.stdout)?;
    ensure!(libraries.contains("libc."), "{libraries}");
    ensure!(!libraries.contains("c++"), "{libraries}");
    Ok(())
}
