//! Reloads the TLS files periodically and on request, and logs expiry warnings.

use super::validity::{self, Expiry, Validity};
use super::{Error, LOG_TARGET, Tls};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// Reload interval.
const INTERVAL: Duration = Duration::from_secs(10);
/// Seconds after which a warning that still holds is repeated.
const REPEAT_SECONDS: u64 = 24 * 60 * 60;
const HOUR_SECONDS: i64 = 60 * 60;

/// Triggers an immediate reload; cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Renewal(Arc<Notify>);

impl Renewal {
    /// Requests a reload.
    pub fn ask(&self) {
        self.0.notify_one();
    }
}

impl Tls {
    /// Reloads changed files until stopped.
    pub async fn keep(self, stop: CancellationToken) -> Result<(), !> {
        let mut logged = ExpiryWarnings::default();
        loop {
            let tls = self.clone();
            // The disk may hang, which must not block handshakes.
            let reloading = tokio::task::spawn_blocking(move || tls.reload());
            if let Err(error) = reloading.await
                && let Ok(panic) = error.try_into_panic()
            {
                std::panic::resume_unwind(panic);
            }
            for (ports, validity) in self.validities() {
                logged.warn_if_due(ports, &validity, validity::now());
            }
            tokio::select! {
                () = stop.cancelled() => return Ok(()),
                () = self.renewal.0.notified() => {}
                () = tokio::time::sleep(INTERVAL) => {}
            }
        }
    }

    /// The certificates' validity periods, labelled `client` or `peer`.
    pub fn validities(&self) -> impl Iterator<Item = (&'static str, Validity)> {
        let clients = self.clients.as_ref();
        let clients = clients.map(|clients| ("client", clients.validity()));
        let peers = self.peers.as_ref();
        let peers = peers.map(|peers| ("peer", peers.validity()));
        clients.into_iter().chain(peers)
    }

    /// For the `client` and the `peer` files, whether they would let this member serve after a restart.
    pub fn usable_files(&self) -> impl Iterator<Item = (&'static str, bool)> {
        let refused = self.figures.refused_files.lock();
        let clients = self
            .clients
            .as_ref()
            .map(|_| ("client", !refused.contains("client")));
        let peers = self
            .peers
            .as_ref()
            .map(|peers| ("peer", !refused.contains("peer") && peers.trusts_itself()));
        clients.into_iter().chain(peers)
    }

    fn reload(&self) {
        if let Some(clients) = &self.clients {
            self.report("client", clients.reload());
        }
        if let Some(peers) = &self.peers {
            self.report("peer", peers.reload());
        }
    }

    fn report(&self, ports: &'static str, renewed: Option<Result<(), Error>>) {
        match renewed {
            None => {}
            Some(Ok(())) => {
                self.figures.refused_files.lock().remove(ports);
                self.figures.renewed.fetch_add(1, Relaxed);
                log::info!(target: LOG_TARGET, "{ports} certificates: reloaded");
            }
            Some(Err(error)) => {
                self.figures.refused_files.lock().insert(ports);
                self.figures.renewals_failed.fetch_add(1, Relaxed);
                log::warn!(target: LOG_TARGET, "{ports} certificates: reload failed, keeping the previous files: {error}");
            }
        }
    }
}

/// The last warning logged for each certificate and revocation list, and when.
#[derive(Debug, Default)]
struct ExpiryWarnings(BTreeMap<String, (Expiry, i64)>);

impl ExpiryWarnings {
    fn warn_if_due(&mut self, ports: &str, own: &Validity, now: i64) {
        self.0
            .retain(|_, (_, at)| now.abs_diff(*at) < REPEAT_SECONDS);
        self.warn(format!("{ports} certificate"), own, own.age(now), now);
        for (subject, issuer) in &own.issuers {
            let what = format!("{ports} CA certificate {subject:?}");
            self.warn(what, issuer, own.age_of_issuer(issuer, now), now);
        }
        if own.has_stale_lists(now) && self.is_new(ports.to_owned(), Expiry::Expired, now) {
            log::warn!(target: LOG_TARGET, "{ports} certificates: a revocation list is past its next update; replace its file");
        }
    }

    fn is_new(&mut self, what: String, age: Expiry, now: i64) -> bool {
        let is_new = self.0.get(&what).is_none_or(|(logged, _)| *logged != age);
        if is_new {
            self.0.insert(what, (age, now));
        }
        is_new
    }

    fn warn(&mut self, what: String, validity: &Validity, age: Expiry, now: i64) {
        let hours = (validity.until - now) / HOUR_SECONDS;
        match age {
            _ if !self.is_new(what.clone(), age, now) => {}
            Expiry::Valid => {}
            Expiry::NotYetValid => {
                log::warn!(target: LOG_TARGET, "{what}: not valid yet; check the clock");
            }
            Expiry::ExpiresSoon => {
                log::warn!(target: LOG_TARGET, "{what}: expires in {hours} hours; replace its file");
            }
            Expiry::Expired => log::error!(target: LOG_TARGET, "{what}: expired; replace its file"),
        }
    }
}
