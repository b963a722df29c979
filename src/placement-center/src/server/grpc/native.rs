//! The unary RPCs of the native services, which all have one shape: begin the call, run one service method, finish.

use super::Grpc;
use super::call::Call;
use super::rpc::Rpc;
use crate::audit::audit_change;
use crate::error::ServiceError;
use crate::raft::Deadline;
use tonic::{Request, Response, Status};

impl<S> Grpc<S> {
    /// Runs a unary RPC of a native service, and records it in the audit log if there is an `audit_text`.
    pub(crate) async fn unary<'a, Q, A, F>(
        &'a self,
        rpc: Rpc,
        request: Request<Q>,
        audit_text: Option<String>,
        work: impl FnOnce(&'a S, Q, Deadline) -> F,
    ) -> Result<Response<A>, Status>
    where
        F: Future<Output = Result<A, ServiceError>>,
    {
        let (call, request) = Call::native(&self.frontend, rpc, request)?;
        let working = work(&self.service, request, call.deadline());
        let result = match audit_text {
            Some(text) => audit_change(&text, working).await,
            None => working.await,
        };
        call.finish_native(result)
    }
}

/// Implements a generated server trait: the items of the `impl` as written, plus one method per row of `unary`.
///
/// The row `Name: method(Request) -> Response;` serves `Rpc::Name` with the service's method of the same name. Before
/// the semicolon, `= other` names a different service method, and `, audit::f` records the call in the audit log
/// with the text that `audit::f(&request)` returns, a `String` or an `Option<String>`.
macro_rules! native_service {
    (
        impl $server:ident for Grpc<$service:ident> { $($items:tt)* }
        unary {
            $($rpc:ident: $method:ident($request:ty) -> $response:ty $(= $other:ident)? $(, $audit:path)?;)*
        }
    ) => {
        #[tonic::async_trait]
        impl $server for Grpc<$service> {
            $($items)*
            $(async fn $method(&self, request: Request<$request>) -> Result<Response<$response>, Status> {
                let audit_text = None $(.or($audit(request.get_ref()).into()))?;
                let work = native_service!(@method $service $($other)? $method);
                self.unary(Rpc::$rpc, request, audit_text, work).await
            })*
        }
    };
    (@method $service:ident $method:ident $($overridden:ident)?) => { $service::$method };
}
pub(crate) use native_service;
