//! Finds the process that owns a local TCP connection.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::net::SocketAddrV4;

use anyhow::{Context, Result};
use socket2::{Domain, Socket, Type};

// From the kernel's netlink.h, sock_diag.h and inet_diag.h.
const AF_INET: u8 = 2;
const AF_NETLINK: i32 = 16;
const IPPROTO_TCP: u8 = 6;
const NETLINK_SOCK_DIAG: i32 = 4;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const REQUEST_BYTES: u32 = 72;
/// Offset of `idiag_inode` in a response.
const INODE_AT: usize = 84;

/// The member among `processes` (number to process id) that has the socket with this inode.
pub(crate) fn owner(inode: u32, processes: &BTreeMap<u64, u32>) -> Option<u64> {
    let holds = |pid: u32| holds(pid, &format!("socket:[{inode}]"));
    processes
        .iter()
        .find(|(_, pid)| holds(**pid))
        .map(|(member, _)| *member)
}

/// The inode of the socket bound to `local` and connected to `remote`; `None` once it is closed.
///
/// Asks for that one socket. Reading `/proc/net/tcp` takes so long on a busy machine that handshakes time out, and it
/// omits sockets while others open and close.
pub(crate) fn inode(local: SocketAddrV4, remote: SocketAddrV4) -> Result<Option<u32>> {
    let request: [&[u8]; 14] = [
        &REQUEST_BYTES.to_ne_bytes(),
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        // Sequence number and port id.
        &[0; 8],
        &[AF_INET, IPPROTO_TCP, 0, 0],
        // All states.
        &[0xff; 4],
        &local.port().to_be_bytes(),
        &remote.port().to_be_bytes(),
        &local.ip().octets(),
        &[0; 12],
        &remote.ip().octets(),
        &[0; 12],
        // Any interface, and no cookie.
        &[0; 4],
        &[0xff; 8],
    ];
    let kernel = Socket::new(
        Domain::from(AF_NETLINK),
        Type::DGRAM,
        Some(NETLINK_SOCK_DIAG.into()),
    );
    let mut kernel = kernel.context("open a sock_diag socket")?;
    kernel.send(&request.concat())?;
    let mut response = [0; 512];
    let length = kernel.read(&mut response)?;
    if length < INODE_AT + 4 || response[4..6] != SOCK_DIAG_BY_FAMILY.to_ne_bytes() {
        return Ok(None);
    }
    let inode = u32::from_ne_bytes(response[INODE_AT..INODE_AT + 4].try_into()?);
    Ok((inode != 0).then_some(inode))
}

fn holds(pid: u32, socket: &str) -> bool {
    let Ok(descriptors) = fs::read_dir(format!("/proc/{pid}/fd")) else {
        return false;
    };
    descriptors
        .flatten()
        .filter_map(|descriptor| fs::read_link(descriptor.path()).ok())
        .any(|target| target.as_os_str() == socket)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{SocketAddr, TcpListener, TcpStream};

    #[test]
    fn owner_finds_connection_process() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("bound");
        let stream = TcpStream::connect(address).expect("it listens");
        let (_accepted, peer) = listener.accept().expect("connected");
        let (SocketAddr::V4(local), SocketAddr::V4(remote)) = (peer, address) else {
            panic!("{peer} or {address} is not of version 4")
        };
        let own = BTreeMap::from([(7, std::process::id())]);
        let found = inode(local, remote)
            .expect("a response")
            .expect("it is open");
        assert_eq!(owner(found, &own), Some(7));
        assert_eq!(owner(found, &BTreeMap::from([(7, 1)])), None);
        drop(stream);
        assert_eq!(inode(local, remote).expect("a response"), None);
    }
}
