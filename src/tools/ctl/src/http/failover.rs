//! Chooses the endpoint of each HTTP request.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use serde_json::Value;
use ureq::http::{Method, Response};

use super::Client;
use crate::Error;
use crate::endpoint::{Endpoint, Endpoints};

/// Succeeds on a member that has a leader and sound data.
const HEALTH_PATH: &str = "/health?exclude=NOSPACE";
/// A probe may take this fraction of the request timeout.
const PROBE_TIME_DIVISOR: u32 = 5;

/// Why a request to one endpoint failed.
pub(super) enum Failure {
    /// Nothing was sent, for this reason.
    Unreachable(String),
    /// No response arrived.
    Lost(Error),
    /// The member cannot serve the request.
    Unavailable(Error),
    /// The request is at fault.
    Rejected(Error),
}

impl Client {
    pub(super) fn endpoint(&self, position: usize) -> &Endpoint {
        let endpoint = self.endpoints.iter().nth(position);
        endpoint.expect("there is a base URL for each endpoint")
    }

    /// Each endpoint, with a client that asks only that one and does not wait long.
    pub fn probes(&self) -> Vec<(String, Client)> {
        let probe = |(endpoint, base): (&Endpoint, &String)| {
            let client = Client {
                endpoints: Endpoints::one(endpoint),
                bases: vec![base.clone()],
                preferred: Default::default(),
                time: self.time / PROBE_TIME_DIVISOR,
                ..self.clone()
            };
            (endpoint.to_string(), client)
        };
        self.endpoints.iter().zip(&self.bases).map(probe).collect()
    }

    /// The endpoint to try first: the first healthy one, or else the first that responds. They are probed because a
    /// member that hangs or is cut off still accepts connections, and a write cannot be repeated elsewhere.
    pub(super) fn preferred(&self) -> &AtomicUsize {
        self.preferred.get_or_init(|| {
            let hurried = Client {
                time: self.time / PROBE_TIME_DIVISOR,
                ..self.clone()
            };
            let mut responsive = None;
            for position in (0..self.bases.len()).filter(|_| self.bases.len() > 1) {
                match hurried.send(position, &Method::GET, HEALTH_PATH, None) {
                    Ok(_) | Err(Failure::Rejected(_)) => return position.into(),
                    Err(Failure::Unavailable(_)) => responsive = responsive.or(Some(position)),
                    Err(Failure::Unreachable(_) | Failure::Lost(_)) => {}
                }
            }
            responsive.unwrap_or(0).into()
        })
    }

    /// Sends a request to one endpoint after the other, until one serves it. A write is sent only once.
    pub(super) fn exchange(
        &self,
        method: &Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(&Endpoint, Response<String>), Error> {
        let (first, count) = (self.preferred().load(Relaxed), self.bases.len());
        let (mut unreachable, mut failed) = (Vec::new(), None);
        for position in (0..count).map(|step| (first + step) % count) {
            let confirmed = if method == Method::GET {
                Ok(())
            } else {
                self.confirm_guess(position)
            };
            match confirmed.and_then(|()| self.send(position, method, path, body)) {
                Ok(response) => {
                    self.preferred().store(position, Relaxed);
                    return Ok((self.endpoint(position), response));
                }
                Err(Failure::Unreachable(reason)) => {
                    unreachable.push((self.endpoint(position), reason))
                }
                Err(Failure::Lost(error) | Failure::Unavailable(error))
                    if method == Method::GET =>
                {
                    failed = failed.or(Some(error));
                }
                Err(
                    Failure::Lost(error) | Failure::Unavailable(error) | Failure::Rejected(error),
                ) => return Err(error),
            }
        }
        let none_reachable = || Error::HttpUnreachable(Box::new(Error::unreachable(&unreachable)));
        Err(failed.unwrap_or_else(none_reachable))
    }
}
