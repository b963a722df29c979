//! The types that wrap a feature's service for gRPC and HTTP. Rust allows their `impl`s only in the crate that defines
//! them, so each crate with features defines its own.

/// Defines `Grpc` in the calling crate.
#[macro_export]
macro_rules! grpc_adapter {
    () => {
        /// A feature's service as a gRPC service. Each feature implements the generated server traits for it.
        pub struct Grpc<S> {
            pub frontend: Arc<$crate::server::Frontend>,
            pub raft: Arc<$crate::raft::Raft>,
            pub service: Arc<S>,
        }

        impl<S> Grpc<S> {
            pub fn new(frontend: &Arc<$crate::server::Frontend>, service: &Arc<S>) -> Grpc<S> {
                Grpc {
                    frontend: Arc::clone(frontend),
                    raft: Arc::clone(&frontend.raft),
                    service: Arc::clone(service),
                }
            }
        }
    };
}

/// Defines `Http` in the calling crate.
#[macro_export]
macro_rules! http_adapter {
    () => {
        /// A feature's service as the state of its handlers; cheap to clone.
        pub struct Http<S> {
            pub limits: $crate::server::http::Limits,
            pub raft: Arc<$crate::raft::Raft>,
            pub service: Arc<S>,
        }

        impl<S> Http<S> {
            pub fn new(
                limits: &$crate::server::http::Limits,
                raft: &Arc<$crate::raft::Raft>,
                service: &Arc<S>,
            ) -> Http<S> {
                Http {
                    limits: limits.clone(),
                    raft: Arc::clone(raft),
                    service: Arc::clone(service),
                }
            }

            /// The deadline of a request that starts now.
            pub fn deadline(&self) -> $crate::raft::Deadline {
                $crate::raft::Deadline::after(self.limits.timeout)
            }
        }

        impl<S> Clone for Http<S> {
            fn clone(&self) -> Self {
                Http::new(&self.limits, &self.raft, &self.service)
            }
        }
    };
}
