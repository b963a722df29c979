//! TLS on top of rustls: supported algorithms, certificate validation and error explanations.

mod ecdsa;
mod explain;
mod identity;
mod revocations;
mod verifier;
mod version1;

pub use explain::{REQUIRED, advice, cause, describe, explain_handshake, is_alert};
pub use identity::{client_config, identity, server_name};
pub use revocations::{Revocations, certificate_id};
pub use verifier::Verifier;

use rustls::crypto::CryptoProvider;
use std::sync::{Arc, LazyLock};

/// The crypto provider. Passed explicitly because the process default may differ.
pub fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
        #[expect(deprecated, reason = "it only lacks post-quantum key exchanges")]
        let mut provider = rustls::crypto::ring::default_provider();
        ecdsa::extend(&mut provider);
        let algorithms = &mut provider.signature_verification_algorithms;
        algorithms.all = version1::extend(algorithms.all);
        Arc::new(provider)
    });
    Arc::clone(&PROVIDER)
}
