//! The plaintext listener for probes and Prometheus.

use anyhow::{Result, ensure};
use harness::ports;

use super::host::{Host, stop};

#[test]
fn metrics_port_serves_only_health_and_metrics_without_tls() -> Result<()> {
    let host = Host::new()?;
    host.ctl().run("cert init")?;
    host.ctl().run("cert issue member 1")?;
    let [port] = ports::several()?;
    host.configure(&format!(
        "metrics_port = {port}\n[tls]\ncert = 'certs/node-1.crt'\nkey = 'certs/node-1.key'\n\
         client_ca = 'certs/client-ca.crt'"
    ))?;
    let server = host.serve()?;
    let url = |port: u16, path: &str| format!("http://127.0.0.1:{port}{path}");
    ensure!(ureq::get(url(host.http_port, "/livez")).call().is_err());

    for path in ["/health", "/livez", "/readyz", "/readyz/non_learner"] {
        ensure!(ureq::get(url(port, path)).call()?.status() == 200, "{path}");
    }
    let mut metrics = ureq::get(url(port, "/metrics")).call()?;
    let metrics = metrics.body_mut().read_to_string()?;
    ensure!(metrics.contains("etcd_server_has_leader 1"), "{metrics}");

    for path in ["/", "/v1/kv", "/v1/status", "/v1/config", "/v1/members"] {
        let response = ureq::get(url(port, path)).call();
        ensure!(
            matches!(response, Err(ureq::Error::StatusCode(404))),
            "{path}"
        );
    }
    let writes = [
        ureq::put(url(port, "/v1/kv/color")).send_empty(),
        ureq::post(url(port, "/v3/kv/put")).send_empty(),
    ];
    for response in writes {
        ensure!(matches!(response, Err(ureq::Error::StatusCode(404))));
    }
    stop(server).map(drop)
}
