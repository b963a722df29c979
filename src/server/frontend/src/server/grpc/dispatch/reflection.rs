//! Server reflection. Its services are built on first use, because their descriptors take megabytes.

use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};
use tonic::server::NamedService;
use tonic::service::Routes;
use tonic_reflection::server::Builder;
use tower::util::Oneshot;
use tower::{Service, ServiceExt};

/// Adds both versions of the service.
pub(super) fn add_to(routes: Routes) -> Routes {
    const VALID: &str = "the compiled-in descriptors are valid";
    routes
        .add_service(Lazy::new(|| builder().build_v1().expect(VALID)))
        .add_service(Lazy::new(|| builder().build_v1alpha().expect(VALID)))
}

fn builder() -> Builder<'static> {
    Builder::configure()
        .register_encoded_file_descriptor_set(protocol::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}

#[derive(Clone)]
struct Lazy<S>(Arc<LazyLock<S>>);

impl<S> Lazy<S> {
    fn new(build: fn() -> S) -> Self {
        Lazy(Arc::new(LazyLock::new(build)))
    }
}

impl<S: NamedService> NamedService for Lazy<S> {
    const NAME: &'static str = S::NAME;
}

impl<S: Service<R> + Clone, R> Service<R> for Lazy<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = Oneshot<S, R>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: R) -> Self::Future {
        S::clone(&self.0).oneshot(request)
    }
}
