//! Fuzzes DNS queries, and the addresses that answers are made of.

use admin_service::dns::message::{Target, Transport, respond};
use admin_service::dns::names::Zone;
use config::DnsConfig;
use futures::FutureExt;
use simple_dns::{Packet, PacketFlag};

/// The first piece is a packet, and the others are addresses. A response must be valid and fit a datagram.
pub fn dns(bytes: &[u8]) {
    let zone = Zone::new(&DnsConfig {
        clusters: vec!["redis:main".to_owned()],
        ..DnsConfig::default()
    });
    let mut pieces = super::pieces(bytes);
    let packet = pieces.next().unwrap_or_default();
    let targets = pieces.filter_map(|it| Target::parse(&String::from_utf8_lossy(it), 1));
    let responding = respond(&zone, packet, Transport::Udp, async |_| {
        Ok(targets.collect())
    });
    if let Some(response) = responding.now_or_never().expect("nothing waits") {
        assert!(response.len() <= 1232);
        assert_eq!(response[..2], packet[..2]);
        assert!(
            Packet::parse(&response)
                .expect("a valid response")
                .has_flags(PacketFlag::RESPONSE)
        );
    }
}
