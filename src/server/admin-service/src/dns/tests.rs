use super::message::{Subject, Target, Transport, respond};
use super::names::{Resource, Zone};
use config::DnsConfig;
use futures::FutureExt;
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, QTYPE, Question, RCODE, TYPE};
use std::net::{Ipv4Addr, Ipv6Addr};

const SHARD: &str = "0.cache.isr.main.redis.placement.internal";

fn query(name: &str, kind: impl Into<QTYPE>) -> Vec<u8> {
    let mut query = Packet::new_query(0);
    query.questions.push(Question::new(
        Name::new_unchecked(name),
        kind.into(),
        CLASS::IN.into(),
        false,
    ));
    query.build_bytes_vec().unwrap()
}

/// The response if every resource has these addresses, and the resource that was looked up.
fn ask(
    packet: &[u8],
    transport: Transport,
    addresses: &[&str],
) -> (Option<Vec<u8>>, Option<Resource>) {
    let clusters = vec!["redis:main".to_owned(), "redis:EU 1".to_owned()];
    let (zone, mut wanted) = (
        Zone::new(&DnsConfig {
            clusters,
            ..DnsConfig::default()
        }),
        None,
    );
    let find = async |subject| {
        if let Subject::Resource(_, resource) = subject {
            wanted = Some(resource);
        }
        Ok(addresses
            .iter()
            .filter_map(|it| Target::parse(it, 1))
            .collect())
    };
    (
        respond(&zone, packet, transport, find)
            .now_or_never()
            .unwrap(),
        wanted,
    )
}

fn answers(name: &str, kind: TYPE, addresses: &[&str]) -> Vec<String> {
    let response = ask(&query(name, kind), Transport::Udp, addresses)
        .0
        .unwrap();
    let records = Packet::parse(&response).unwrap().answers.into_iter();
    records
        .map(|it| match it.rdata {
            RData::A(it) => Ipv4Addr::from(it.address).to_string(),
            RData::AAAA(it) => Ipv6Addr::from(it.address).to_string(),
            RData::CNAME(it) => format!("alias {}", it.0),
            RData::SRV(it) => format!("{} {}", it.port, it.target),
            RData::NS(server) => format!("server {}", server.0),
            other => panic!("{other:?}"),
        })
        .collect()
}

#[test]
fn names_select_resources_of_listed_clusters_only() {
    let shard = |group: &str, number, only_leader| {
        Some(Resource::Shard {
            listener: None,
            group: group.to_owned(),
            number,
            only_leader,
        })
    };
    let cases = [
        (
            "7.CaChe.LEADER.Main.redis",
            RCODE::NoError,
            shard("cache", 7, true),
        ),
        (
            "_redis._tcp.0.12.isr.main.redis",
            RCODE::NoError,
            shard("12", 0, false),
        ),
        (
            "0._41_2e.gr_c3_b6.leader._45_55_201.redis",
            RCODE::NoError,
            shard("A.grö", 0, true),
        ),
        (
            "leader.service.main.redis",
            RCODE::NoError,
            Some(Resource::Service("leader".to_owned())),
        ),
        (
            "0.cache.isr.wan.listener.main.redis",
            RCODE::NoError,
            Some(Resource::Shard {
                group: "cache".to_owned(),
                number: 0,
                only_leader: false,
                listener: Some("wan".to_owned()),
            }),
        ),
        (
            "web.service.wan.listener.main.redis",
            RCODE::NameError,
            None,
        ),
        ("cache.leader.main.redis", RCODE::NoError, None),
        ("main.redis", RCODE::NoError, None),
        ("redis", RCODE::NoError, None),
        ("0.cache.leader.secret.redis", RCODE::NameError, None),
        ("0.cache.leader.main.mqtt", RCODE::NameError, None),
        ("0.my_group.leader.main.redis", RCODE::NameError, None),
        ("0.cache.primary.main.redis", RCODE::NameError, None),
    ];
    for (name, code, resource) in cases {
        let (response, wanted) = ask(
            &query(&format!("{name}.placement.internal"), TYPE::A),
            Transport::Udp,
            &[],
        );
        let response = Packet::parse(response.as_ref().unwrap()).unwrap();
        assert_eq!((response.rcode(), wanted), (code, resource), "{name}");
        assert!(response.has_flags(PacketFlag::AUTHORITATIVE_ANSWER));
        assert_eq!(response.name_servers[0].ttl, 1, "{name}");
    }
}

#[test]
fn records_follow_the_kind_of_address() {
    let mixed = [
        "10.0.0.1:1",
        "10.0.0.1:2",
        "[fd00::1]:3",
        "tcp://db.example:4",
        "no port",
    ];
    assert_eq!(answers(SHARD, TYPE::A, &mixed), ["10.0.0.1"]);
    assert_eq!(answers(SHARD, TYPE::AAAA, &mixed), ["fd00::1"]);
    assert_eq!(
        answers(SHARD, TYPE::A, &["a.example:1", "b.example:1"]),
        ["alias a.example"]
    );
    let services = answers(SHARD, TYPE::SRV, &mixed);
    assert_eq!(services[3..], ["4 db.example"]);
    assert_eq!(
        answers(services[1].strip_prefix("2 ").unwrap(), TYPE::A, &[]),
        ["10.0.0.1"]
    );
    assert_eq!(
        answers(services[2].strip_prefix("3 ").unwrap(), TYPE::AAAA, &[]),
        ["fd00::1"]
    );
}

#[test]
fn long_answer_is_truncated_over_udp_only() {
    let addresses: Vec<String> = (0..100).map(|it| format!("10.0.0.{it}:1")).collect();
    let addresses: Vec<&str> = addresses.iter().map(String::as_str).collect();
    let [udp, tcp] = [Transport::Udp, Transport::Tcp]
        .map(|it| ask(&query(SHARD, TYPE::SRV), it, &addresses).0.unwrap());
    assert!(
        udp.len() <= 512
            && Packet::parse(&udp)
                .unwrap()
                .has_flags(PacketFlag::TRUNCATION)
    );
    assert_eq!(Packet::parse(&tcp).unwrap().answers.len(), 100);
}

#[test]
fn other_packets_are_refused_or_dropped() {
    let valid = query(SHARD, TYPE::A);
    let with_flags = |flags: u8| [&valid[..2], &[flags], &valid[3..]].concat();
    let cases = [
        (query("example.org", TYPE::A), Some(RCODE::Refused)),
        (
            query("placement.internal", QTYPE::AXFR),
            Some(RCODE::Refused),
        ),
        (with_flags(5 << 3), Some(RCODE::NotImplemented)),
        (with_flags(0x80), None),
        (valid[..11].to_vec(), None),
        (valid[..20].to_vec(), Some(RCODE::FormatError)),
        (
            [&valid[..12], b"\xc0\x0c\0\x01\0\x01"].concat(),
            Some(RCODE::FormatError),
        ),
        ([&valid[..], &[0; 1232]].concat(), Some(RCODE::FormatError)),
    ];
    for (packet, code) in cases {
        let (response, wanted) = ask(&packet, Transport::Udp, &[]);
        assert!(response.as_ref().is_none_or(|it| it.len() <= packet.len()));
        assert_eq!(
            (
                response.map(|it| Packet::parse(&it).unwrap().rcode()),
                wanted
            ),
            (code, None),
            "{packet:?}"
        );
    }
}

#[test]
fn addresses_that_nobody_can_connect_to_are_left_out() {
    for address in ["0.0.0.0:1", "tcp://[::]:1", "[::1%1]:1", "10.0.0.1:0", ":1"] {
        assert!(
            answers(SHARD, TYPE::SRV, &[address]).is_empty(),
            "{address}"
        );
    }
}

#[test]
fn later_edns_version_gets_badvers_and_the_dnssec_flag_an_answer() {
    let opt = |code, version, flags| [0, 0, 41, 4, 208, code, version, flags, 0, 0, 0];
    for (version, flags, code, count) in [(0, 0, 0, 1), (0, 0x80, 0, 1), (1, 0, 1, 0)] {
        let mut packet = query(SHARD, TYPE::A);
        packet[11] = 1;
        packet.extend(opt(0, version, flags));
        let response = ask(&packet, Transport::Udp, &["10.0.0.1:1"]).0.unwrap();
        assert_eq!((response[3], response[7]), (0, count), "{version} {flags}");
        assert!(response.ends_with(&opt(code, 0, 0)), "{response:?}");
    }
}

#[test]
fn every_type_and_class_is_answered_with_its_question() {
    let valid = query(SHARD, TYPE::A);
    let name = &valid[..valid.len() - 4];
    let is_transfer = |number| [QTYPE::IXFR, QTYPE::AXFR].map(u16::from).contains(&number);
    for number in (0..300).chain([0x8001, 0xff00, u16::MAX]) {
        for (qtype, class, is_refused) in
            [(number, 1, is_transfer(number)), (1, number, number != 1)]
        {
            let packet = [name, &qtype.to_be_bytes(), &class.to_be_bytes()].concat();
            let response = ask(&packet, Transport::Udp, &["10.0.0.1:1"]).0.unwrap();
            let code = if is_refused {
                RCODE::Refused
            } else {
                RCODE::NoError
            };
            let count = u8::from(
                class == 1
                    && [TYPE::A.into(), TYPE::SRV.into(), QTYPE::ANY]
                        .map(u16::from)
                        .contains(&qtype),
            );
            assert_eq!(
                (u16::from(response[3]), response[7]),
                (u16::from(code), count),
                "{qtype} {class}"
            );
            assert_eq!(response[12..packet.len()], packet[12..]);
        }
    }
}

#[test]
fn apex_names_each_machine_of_a_member_once() {
    let members = [
        "http://10.0.0.1:1",
        "http://10.0.0.1:2",
        "https://b.example:1",
    ];
    assert_eq!(
        answers("placement.internal", TYPE::NS, &members),
        [
            "server 0a000001.addr.placement.internal",
            "server b.example"
        ]
    );
}

#[test]
fn only_a_trusted_client_gets_a_large_datagram() {
    let addresses: Vec<String> = (0..30).map(|number| format!("10.0.0.{number}:1")).collect();
    let addresses: Vec<&str> = addresses.iter().map(String::as_str).collect();
    let mut packet = query(SHARD, TYPE::SRV);
    // An OPT record that accepts 8192 bytes.
    packet[11] = 1;
    packet.extend([0, 0, 41, 32, 0, 0, 0, 0, 0, 0, 0]);
    assert!(ask(&packet, Transport::Udp, &addresses).0.unwrap().len() <= 1232);
    let large = ask(&packet, Transport::TrustedUdp, &addresses).0.unwrap();
    let large = Packet::parse(&large).unwrap();
    assert_eq!(
        [large.answers.len(), large.additional_records.len()],
        [30, 30]
    );
}
