//! The subset of the W3C WebDriver protocol that these tests need, plus two chromedriver extensions.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

/// Timeout for one WebDriver request.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The standard JSON key of an element reference.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";

/// A browser session, closed on drop.
pub struct Driver {
    agent: ureq::Agent,
    session: String,
}

/// A reference to a DOM element.
pub struct Element(String);

impl Driver {
    /// Starts a browser through the chromedriver on `port`.
    pub fn start(port: u16, arguments: &[&str]) -> Result<Driver> {
        let config = ureq::Agent::config_builder().http_status_as_error(false);
        let mut driver = Driver {
            agent: config.timeout_global(Some(TIMEOUT)).build().into(),
            session: format!("http://127.0.0.1:{port}/session"),
        };
        let capabilities = json!({
            "browserName": "chrome",
            "goog:chromeOptions": { "args": arguments },
            "goog:loggingPrefs": { "browser": "ALL" },
        });
        let session = driver.post(
            "",
            &json!({ "capabilities": { "alwaysMatch": capabilities } }),
        )?;
        let id = session["sessionId"].as_str().context("a session")?;
        driver.session = format!("{}/{id}", driver.session);
        Ok(driver)
    }

    fn post(&self, path: &str, body: &Value) -> Result<Value> {
        let request = self.agent.post(format!("{}{path}", self.session));
        let request = request.header("content-type", "application/json");
        let mut response = request
            .send(body.to_string())
            .with_context(|| format!("POST {path}"))?;
        let body = response
            .body_mut()
            .with_config()
            .limit(64 << 20)
            .read_to_string()?;
        let body: Value = serde_json::from_str(&body)?;
        ensure!(
            response.status() == 200,
            "POST {path}: {}",
            body["value"]["message"]
        );
        Ok(body["value"].clone())
    }

    /// Navigates to `url`.
    pub fn go(&self, url: &str) -> Result<()> {
        self.post("/url", &json!({ "url": url })).map(drop)
    }

    /// Navigates by a `command` of the browser: `back` or `refresh`.
    pub fn navigate(&self, command: &str) -> Result<()> {
        self.post(&format!("/{command}"), &json!({})).map(drop)
    }

    /// Runs a script in the page and returns its result.
    pub fn run(&self, script: &str, arguments: &[&str]) -> Result<Value> {
        self.post(
            "/execute/sync",
            &json!({ "script": script, "args": arguments }),
        )
    }

    /// Runs a script that returns an element or null.
    pub fn find(&self, script: &str, arguments: &[&str]) -> Result<Option<Element>> {
        let found = self.run(script, arguments)?;
        Ok(found[ELEMENT].as_str().map(|id| Element(id.to_owned())))
    }

    /// Clicks like a user: fails if the element is covered.
    pub fn click(&self, element: &Element) -> Result<()> {
        self.post(&format!("/element/{}/click", element.0), &json!({}))
            .map(drop)
    }

    /// Replaces a field's content by typing.
    pub fn write(&self, element: &Element, text: &str) -> Result<()> {
        self.post(&format!("/element/{}/clear", element.0), &json!({}))?;
        let keys = json!({ "text": text });
        self.post(&format!("/element/{}/value", element.0), &keys)
            .map(drop)
    }

    /// A PNG screenshot of the window.
    pub fn screenshot(&self) -> Result<Vec<u8>> {
        let taken = self.cdp("Page.captureScreenshot", &json!({ "format": "png" }))?;
        let text = taken["data"].as_str().context("a picture")?;
        STANDARD.decode(text).context("decode the picture")
    }

    /// Executes a Chrome DevTools Protocol command.
    pub fn cdp(&self, name: &str, parameters: &Value) -> Result<Value> {
        self.post(
            "/goog/cdp/execute",
            &json!({ "cmd": name, "params": parameters }),
        )
    }

    /// Browser log messages since the last call.
    pub fn log_messages(&self) -> Result<Vec<String>> {
        let entries = self.post("/se/log", &json!({ "type": "browser" }))?;
        let entries = entries.as_array().context("a list")?.iter();
        Ok(entries
            .filter_map(|entry| Some(entry["message"].as_str()?.to_owned()))
            .collect())
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        // An unresponsive driver is killed right afterwards.
        let _ = self.agent.delete(&self.session).call();
    }
}
