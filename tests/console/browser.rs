//! A headless Chromium that uses the console like a user: it reads visible text, clicks enabled elements, and waits for
//! changes.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::process::Process;
use harness::{binary, wait};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::driver::{Driver, Element};

/// Timeout for anything to appear.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Screenshot suffix, window width and preferred color scheme.
const VIEWPORTS: [(&str, u32, &str); 4] = [
    ("wide", 1280, "light"),
    ("dark", 1280, "dark"),
    ("narrow", 360, "light"),
    ("narrow-dark", 360, "dark"),
];

/// Window height, and the maximum height of a screenshot.
const HEIGHT: u64 = 900;
const HEIGHT_MAX: u64 = 1600;

/// Script: finds a clickable element by label, within the topmost dialog if any, and optionally near another text.
const FIND: &str = "
    const [label, near] = arguments;
    const root = [...document.querySelectorAll('dialog[open]')].at(-1) ?? document;
    const named = (it) => [it.innerText?.trim(), it.title, it.ariaLabel].includes(label);
    const isNear = (it) => !near || it.closest('tr, li, .notice, section')?.innerText.includes(near);
    const usable = (it) => it.checkVisibility() && !it.disabled && named(it) && isNear(it);
    const found = [...root.querySelectorAll('button, a, summary')].find(usable);
    found?.scrollIntoView({ block: 'center' });
    return found ?? null;";

/// Script: finds a field of the topmost dialog or else of the page, or the given option of a select.
const FIELD: &str = "
    const [name, choice] = arguments;
    const field = [...document.querySelectorAll(`:is(dialog[open], .filter) [name=${name}]`)].at(-1);
    return field?.options ? [...field.options].find((option) => option.value === choice) : field;";

/// Script: returns the visible text.
const READ: &str =
    "return ([...document.querySelectorAll('dialog[open]')].at(-1) ?? document.body).innerText;";

/// Script: intercepts the console's requests.
const INTERCEPT: &str = include_str!("answers.js");

/// Script: lists layout, wording and accessibility problems.
const FAULTS: &str = include_str!("faults.js");

/// A running browser with one window.
pub struct Browser {
    // Drop order: the session, then chromedriver, then its directory.
    driver: Driver,
    _process: Process,
    dir: TempDir,
    base: String,
}

/// The screenshot directory.
pub fn screenshot_dir() -> Result<PathBuf> {
    let scratch = binary::scratch()?;
    let target = scratch
        .ancestors()
        .nth(2)
        .context("find the target directory")?;
    let dir = target.join("console-screenshots");
    fs::create_dir_all(&dir).context("make the directory of pictures")?;
    Ok(dir)
}

impl Browser {
    /// Starts a browser and opens the console at `base`.
    pub fn open(base: &str) -> Result<Browser> {
        let dir = TempDir::new_in(binary::scratch()?)?;
        binary::require_from("chromium", "browser")?;
        let mut command = Command::new(binary::require_from("chromedriver", "browser")?);
        command.arg("--port=0").env("HOME", dir.path());
        let process = Process::spawn("chromedriver", command, &dir.path().join("driver.out"))?;
        let port = wait::until("the port of chromedriver", TIMEOUT, || {
            let printed = process.printed();
            let (_, port) = printed.split_once("successfully on port ")?;
            port.split_once('.')?.0.parse().ok()
        })?;
        let mut arguments = vec!["--headless=new", "--hide-scrollbars", "--disable-gpu"];
        // A name for the loopback that the browser does not treat as a secure origin.
        arguments.push("--host-resolver-rules=MAP proxy.test 127.0.0.1");
        if fs::metadata("/proc/self")?.uid() == 0 {
            // Chromium refuses to run as root otherwise.
            arguments.push("--no-sandbox");
        }
        let browser = Browser {
            driver: Driver::start(port, &arguments)?,
            _process: process,
            dir,
            base: base.to_owned(),
        };
        browser.set_viewport(VIEWPORTS[0], HEIGHT)?;
        browser.driver.go(base)?;
        Ok(browser)
    }

    /// Sets the window size and the preferred color scheme.
    fn set_viewport(&self, (_, width, colors): (&str, u32, &str), height: u64) -> Result<()> {
        let is_phone = width < 600;
        let size =
            json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": is_phone });
        let colors = json!({ "features": [{ "name": "prefers-color-scheme", "value": colors }] });
        self.driver
            .cdp("Emulation.setDeviceMetricsOverride", &size)?;
        self.driver.cdp("Emulation.setEmulatedMedia", &colors)?;
        Ok(())
    }

    /// Moves the browser to a time zone, such as `Asia/Shanghai`, and reloads the console.
    pub fn set_zone(&self, zone: &str) -> Result<()> {
        self.driver.cdp(
            "Emulation.setTimezoneOverride",
            &json!({ "timezoneId": zone }),
        )?;
        self.driver.go("about:blank")?;
        self.driver.go(&self.base)
    }

    /// Goes to a page of the console, such as `shards?only=crowded`.
    pub fn go(&self, page: &str) -> Result<()> {
        self.driver.go(&format!("{}/#/{page}", self.base))
    }

    /// Presses the browser's Back button.
    pub fn back(&self) -> Result<()> {
        self.driver.navigate("back")
    }

    /// Loads the page again.
    pub fn reload(&self) -> Result<()> {
        self.driver.navigate("refresh")
    }

    /// The visible text of the topmost dialog, or else of the page.
    pub fn seen(&self) -> Result<String> {
        self.read(READ)
    }

    /// The title of the page.
    pub fn title(&self) -> Result<String> {
        self.read("return document.title;")
    }

    /// The text of the first element that this selector finds.
    pub fn text(&self, selector: &str) -> Result<String> {
        self.has(selector)?;
        self.read(&format!(
            "return document.querySelector({selector:?}).textContent;"
        ))
    }

    /// Runs a script that returns text.
    pub fn read(&self, script: &str) -> Result<String> {
        let text = self.driver.run(script, &[])?;
        Ok(text.as_str().unwrap_or_default().to_owned())
    }

    /// Polls until `check` returns a value. On timeout, the error includes the page's text.
    pub fn until<T>(&self, what: &str, mut check: impl FnMut() -> Option<T>) -> Result<T> {
        let found = wait::until(what, TIMEOUT, &mut check);
        found.with_context(|| format!("the page says:\n{}", self.read(READ).unwrap_or_default()))
    }

    /// Waits until all these texts are seen.
    pub fn sees(&self, texts: &[&str]) -> Result<()> {
        self.until(&format!("{texts:?} on the page"), || {
            let seen = self.read(READ).ok()?;
            texts.iter().all(|text| seen.contains(text)).then_some(())
        })
    }

    /// Waits until this selector finds something.
    pub fn has(&self, selector: &str) -> Result<()> {
        self.until(&format!("{selector} on the page"), || {
            let script = "return document.querySelector(arguments[0]);";
            self.driver.find(script, &[selector]).ok()?.map(drop)
        })
    }

    /// Intercepts console requests that start with `requests`, replacing any earlier rule. `outcome` is `broken`,
    /// `held`, or an HTTP status to return with `body`.
    pub fn intercept(&self, requests: &str, outcome: &str, body: &Value) -> Result<()> {
        let arguments = [requests, outcome, &body.to_string()];
        self.driver.run(INTERCEPT, &arguments).map(drop)
    }

    /// Stops intercepting and releases held requests.
    pub fn stop_intercepting(&self) -> Result<()> {
        self.intercept("", "", &Value::Null)
    }

    /// Waits until no dialog is open.
    pub fn closed(&self) -> Result<()> {
        let open = "return document.querySelector('dialog[open]') ? 'open' : 'closed';";
        self.until("the end of the dialog", || {
            (self.read(open).ok()? == "closed").then_some(())
        })
    }

    /// Clicks the element with this label.
    pub fn click(&self, label: &str) -> Result<()> {
        self.click_near("", label)
    }

    /// Clicks the element with this label in the row or section that contains `near`.
    pub fn click_near(&self, near: &str, label: &str) -> Result<()> {
        // Retry: the page may change between lookup and click, or a toast may cover the element.
        self.until(&format!("{label:?} to click near {near:?}"), || {
            let found = self.driver.find(FIND, &[label, near]).ok()??;
            self.driver.click(&found).ok()
        })
    }

    /// Clicks, and waits until the file `name` is downloaded.
    pub fn download(&self, label: &str, name: &str) -> Result<PathBuf> {
        let behavior = json!({ "behavior": "allow", "downloadPath": self.dir.path() });
        self.driver.cdp("Browser.setDownloadBehavior", &behavior)?;
        self.click(label)?;
        let file = self.dir.path().join(name);
        self.until(name, || {
            (file.metadata().ok()?.len() > 0).then(|| file.clone())
        })
    }

    /// Clicks, confirms the dialog that opens, and waits for it to close.
    pub fn confirm(&self, near: &str, label: &str, button: &str) -> Result<()> {
        self.click_near(near, label)?;
        self.click(button)?;
        self.closed()
    }

    /// Types into a field, selects an option, or toggles a checkbox.
    pub fn fill(&self, name: &str, value: &str) -> Result<()> {
        let field = || self.driver.find(FIELD, &[name, value]).ok()?;
        let field: Element = self.until(&format!("the field {name}"), field)?;
        let kind = self.read(&format!(
            "return [...document.querySelectorAll('[name={name}]')].at(-1).type;"
        ))?;
        match kind.as_str() {
            "select-one" | "checkbox" => self.driver.click(&field),
            _ => self.driver.write(&field, value),
        }
    }

    /// Checks the page's usability and saves a screenshot in every viewport.
    pub fn screenshot(&self, name: &str) -> Result<()> {
        for viewport in VIEWPORTS {
            self.set_viewport(viewport, HEIGHT)?;
            let faults = self.driver.run(FAULTS, &[&viewport.1.to_string()])?;
            ensure!(faults == json!([]), "{name}, {}: {faults:#}", viewport.0);
            let height = self
                .driver
                .run("return document.documentElement.scrollHeight;", &[])?;
            self.set_viewport(
                viewport,
                height.as_u64().unwrap_or(HEIGHT).clamp(HEIGHT, HEIGHT_MAX),
            )?;
            let path = screenshot_dir()?.join(format!("{name}-{}.png", viewport.0));
            fs::write(path, self.driver.screenshot()?).context("keep a picture")?;
        }
        self.set_viewport(VIEWPORTS[0], HEIGHT)
    }

    /// Fails if the browser logged anything since the last call, other than messages containing `expected`.
    pub fn ensure_no_errors(&self, expected: Option<&str>) -> Result<()> {
        let mut log_messages = self.driver.log_messages()?;
        log_messages.retain(|message| expected.is_none_or(|expected| !message.contains(expected)));
        ensure!(log_messages.is_empty(), "browser log: {log_messages:#?}");
        Ok(())
    }
}
