//! The application's servers, which run beside a broker and end with it.

use std::any::{Any, type_name};
use std::fmt::Display;
use std::time::Duration;

use futures::FutureExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::shutdown::Running;
use crate::Error;
use crate::runtime::api::Broker;
use crate::runtime::log_target;

/// How long a server waits for the first lease before it accepts clients.
const FIRST_LEASE_TIME: Duration = Duration::from_secs(2);

type Boxed = Box<dyn std::error::Error>;
type SharedBoxed = Box<dyn std::error::Error + Send + Sync>;

impl Running {
    /// Runs your protocol's server as a task. The server should end once the broker is [stopping](Broker::stopping),
    /// and gets five seconds for that before the log closes. If the server panics, the broker stops with an error, so
    /// that other brokers take over. If it ends early, the broker goes on.
    ///
    /// The server's error is logged if its output is a `Result<(), E>` with an error of `std::io`, `anyhow`, `tonic` or
    /// this crate, a boxed error or a `String`. Of any other output than `()`, an early end is logged.
    pub fn with_server(
        mut self,
        server: impl IntoFuture<Output: 'static, IntoFuture: Send + 'static>,
    ) -> Running {
        let (server, stopping) = (server.into_future(), self.broker.stopping());
        self.servers.spawn(server.map(move |output| {
            if let Some(line) = describe_end(&output, stopping.now_or_never().is_none()) {
                log::error!(target: log_target::SERVERS, "{line}");
            }
        }));
        self
    }

    /// [Accepts](Broker::accept) clients until the broker is [stopping](Broker::stopping), and runs `talk` as a task
    /// for each. `talk` should then end between two requests, for which it has five seconds.
    ///
    /// The first client is accepted once the broker [has its lease](Broker::lease_held), or after two seconds. An error
    /// or a panic of `talk` is logged, and ends only its connection.
    pub fn serve<F, E>(
        self,
        listener: TcpListener,
        talk: impl Fn(Broker, TcpStream) -> F + Send + 'static,
    ) -> Running
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Display,
    {
        let broker = self.broker.clone();
        self.with_server(async move {
            let _ = timeout(FIRST_LEASE_TIME, broker.lease_held()).await;
            let mut clients = JoinSet::new();
            loop {
                let (stream, address) = tokio::select! {
                    accepted = broker.accept(&listener) => accepted,
                    Some(ended) = clients.join_next() => {
                        if let Err(panic) = ended {
                            log::error!(
                                target: log_target::SERVERS,
                                "the task of a connection has failed: {panic}"
                            );
                        }
                        continue;
                    }
                    () = broker.stopping() => break,
                };
                // A failure shows in the first use of the stream.
                let _ = stream.set_nodelay(true);
                clients.spawn(talk(broker.clone(), stream).map(move |result| {
                    if let Err(error) = result {
                        log::info!(
                            target: log_target::SERVERS,
                            "closing the connection of {address}: {error:#}"
                        );
                    }
                }));
            }
            drop(listener);
            while clients.join_next().await.is_some() {}
        })
    }
}

/// The log message for the output of a server. `Running::with_server` was released for any output, so this function can
/// only try the usual types.
fn describe_end<T: 'static>(output: &T, is_early: bool) -> Option<String> {
    fn as_result<E: Display + 'static>(output: &dyn Any) -> Option<Result<(), String>> {
        let result = output.downcast_ref::<Result<(), E>>()?.as_ref();
        Some(result.copied().map_err(|error| format!("{error:#}")))
    }
    let known = [
        as_result::<std::io::Error>,
        as_result::<anyhow::Error>,
        as_result::<tonic::transport::Error>,
        as_result::<Error>,
        as_result::<Boxed>,
        as_result::<SharedBoxed>,
        as_result::<String>,
    ];
    match known.into_iter().find_map(|as_result| as_result(output)) {
        Some(result) => Some(format!("a server has failed: {}", result.err()?)),
        None => (is_early && !<dyn Any>::is::<()>(output))
            .then(|| format!("a server has ended early, with a {}", type_name::<T>())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_and_early_ends_of_servers_are_logged() {
        let failed = Some("a server has failed: the port is gone".to_owned());
        let io: std::io::Result<()> = Err(std::io::Error::other("the port is gone"));
        let boxed: Result<(), SharedBoxed> = Err("the port is gone".into());
        assert_eq!(describe_end(&io, false), failed);
        assert_eq!(describe_end(&boxed, true), failed);
        assert!(describe_end(&Err::<(), u8>(1), true).is_some());
        assert_eq!(describe_end(&Err::<(), u8>(1), false), None);
        assert_eq!(describe_end(&anyhow::Ok(()), true), None);
        assert_eq!(describe_end(&(), true), None);
    }
}
