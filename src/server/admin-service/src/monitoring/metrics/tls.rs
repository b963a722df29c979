//! TLS metrics: client handshakes, certificate expiry and reloads. Absent if TLS is disabled.

use frontend::metrics::count;
use frontend::metrics::text::{Kind, Page};
use frontend::tls::Tls;

/// Writes the handshake counters and the expiry of certificates and revocation lists.
pub fn tls(page: &mut Page, tls: &Tls) {
    if tls.validities().next().is_none() {
        return;
    }
    let figures = tls.figures();
    let name = "placement_tls_handshakes_total";
    let help = "TLS handshakes of clients, by result.";
    page.family(Kind::Counter, name, help);
    for (result, counter) in [
        ("accepted", &figures.accepted),
        ("refused", &figures.refused),
        ("timed_out", &figures.timed_out),
        ("crowded_out", &figures.crowded_out),
    ] {
        page.sample(name, &[("result", result)], count(counter));
    }
    let name = "placement_tls_renewals_total";
    let help = "Reloads of changed certificate files, by result; after a refused reload the previous files stay in use.";
    page.family(Kind::Counter, name, help);
    page.sample(name, &[("result", "taken")], count(&figures.renewed));
    let refused = count(&figures.renewals_failed);
    page.sample(name, &[("result", "refused")], refused);
    let name = "placement_tls_files_usable";
    let help = "0 if the last reload was refused, or if the peer CA does not accept this member's certificate.";
    page.family(Kind::Gauge, name, help);
    for (ports, is_usable) in tls.usable_files() {
        page.sample(name, &[("ports", ports)], u8::from(is_usable));
    }
    let name = "placement_tls_certificate_expiry_timestamp_seconds";
    let help = "Expiry time of this member's certificate, by the ports that present it.";
    page.family(Kind::Gauge, name, help);
    for (ports, validity) in tls.validities() {
        page.sample(name, &[("ports", ports)], validity.until);
    }
    let name = "placement_tls_ca_expiry_timestamp_seconds";
    let help = "Expiry time of each CA and intermediate certificate, by the ports that use it.";
    page.family(Kind::Gauge, name, help);
    for (ports, validity) in tls.validities() {
        for (subject, issuer) in &validity.issuers {
            page.sample(
                name,
                &[("ports", ports), ("subject", subject)],
                issuer.until,
            );
        }
    }
    let name = "placement_tls_revocation_list_update_timestamp_seconds";
    let help = "Earliest next-update time of the revocation lists, by the ports that use them.";
    page.family(Kind::Gauge, name, help);
    for (ports, validity) in tls.validities() {
        if let Some(until) = validity.lists_until {
            page.sample(name, &[("ports", ports)], until);
        }
    }
}
