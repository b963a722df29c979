//! The unary RPCs of placement and the registry, which all have one shape: begin the call, run one handler, finish.

/// Implements a generated server trait: the items of the `impl` as written, plus one method per row of `unary`.
///
/// The row `Name: module::method(Request) -> Response;` serves `Rpc::Name` with that function, which takes the services
/// and the request.
#[macro_export]
macro_rules! native_service {
    (
        impl $server:ident for $service:ty { $($items:tt)* }
        unary { $($rpc:ident: $module:ident::$method:ident($request:ty) -> $response:ty;)* }
    ) => {
        #[tonic::async_trait]
        impl $server for $service {
            $($items)*
            $(async fn $method(&self, request: Request<$request>) -> Result<Response<$response>, Status> {
                let (call, request) = Call::native(&self.frontend, Rpc::$rpc, request)?;
                let response = $module::$method(self.service.services(call.deadline()), request).await;
                call.finish_native(response)
            })*
        }
    };
}
pub use native_service;
