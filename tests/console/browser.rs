//! A headless Chromium that looks at the console as a person does: reads what is seen, clicks what can be clicked, and
//! waits for what is to come.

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

use crate::driver::{Driver, Element};

/// Longest that anything may take to be seen.
const PATIENCE: Duration = Duration::from_secs(60);

/// What has to be installed.
const PROGRAMS: [&str; 2] = ["chromium", "chromedriver"];

/// How the page is looked at: name of the pictures, width, and the colours that are preferred.
const SIGHTS: [(&str, u32, &str); 3] = [
    ("wide", 1280, "light"),
    ("dark", 1280, "dark"),
    ("narrow", 360, "light"),
];

/// Height of the window, and at most that of pictures.
const HEIGHT: u64 = 900;
const HEIGHT_MAX: u64 = 1600;

/// Finds what can be clicked by its label, in the newest dialog if one is open, and near another text if that is given.
const FIND: &str = "
    const [label, near] = arguments;
    const root = [...document.querySelectorAll('dialog[open]')].at(-1) ?? document;
    const named = (it) => [it.innerText.trim(), it.title, it.ariaLabel].includes(label);
    const isNear = (it) => !near || it.closest('tr, li, .tile, .notice, section')?.innerText.includes(near);
    const usable = (it) => it.checkVisibility() && !it.disabled && named(it) && isNear(it);
    const found = [...root.querySelectorAll('button, a, summary')].find(usable);
    found?.scrollIntoView({ block: 'center' });
    return found ?? null;";

/// Finds a field of the newest dialog; of a list, the choice.
const FIELD: &str = "
    const [name, choice] = arguments;
    const field = [...document.querySelectorAll(`dialog[open] [name=${name}]`)].at(-1);
    return field?.options ? [...field.options].find((option) => option.value === choice) : field;";

/// What a person reads.
const READ: &str =
    "return ([...document.querySelectorAll('dialog[open]')].at(-1) ?? document.body).innerText;";

/// What comes between the console and the center.
const ANSWERS: &str = include_str!("answers.js");

/// What keeps people from using a page.
const FAULTS: &str = include_str!("faults.js");

/// A running browser with one window.
pub struct Browser {
    // Before the process that it asks, and that before its folder.
    driver: Driver,
    _process: Process,
    _folder: TempDir,
    base: String,
}

/// Whether a browser can run here. If not, says what is missing.
pub fn is_here() -> bool {
    let is_missing = |program: &&str| binary::installed(program).is_none();
    let missing: Vec<&str> = PROGRAMS.into_iter().filter(is_missing).collect();
    if !missing.is_empty() {
        println!("skipped: {missing:?} not installed here; make console-test installs them");
    }
    missing.is_empty()
}

/// Where the pictures go.
pub fn pictures() -> Result<PathBuf> {
    let scratch = binary::scratch()?;
    let target = scratch
        .ancestors()
        .nth(2)
        .context("find the target folder")?;
    let folder = target.join("console-screenshots");
    fs::create_dir_all(&folder).context("make the folder of pictures")?;
    Ok(folder)
}

impl Browser {
    /// Starts a browser and opens the console at `base`.
    pub fn open(base: &str) -> Result<Browser> {
        let folder = TempDir::new_in(binary::scratch()?)?;
        let mut command = Command::new("chromedriver");
        command.arg("--port=0").env("HOME", folder.path());
        let process = Process::spawn("chromedriver", command, &folder.path().join("driver.out"))?;
        let port = wait::until("the port of chromedriver", PATIENCE, || {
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
            _folder: folder,
            base: base.to_owned(),
        };
        browser.sight(SIGHTS[0], HEIGHT)?;
        browser.driver.go(base)?;
        Ok(browser)
    }

    /// Sets the size of the window and the colours that are preferred.
    fn sight(&self, (_, width, colours): (&str, u32, &str), height: u64) -> Result<()> {
        let is_phone = width < 600;
        let size =
            json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": is_phone });
        let colours = json!({ "features": [{ "name": "prefers-color-scheme", "value": colours }] });
        self.driver
            .tool("Emulation.setDeviceMetricsOverride", &size)?;
        self.driver.tool("Emulation.setEmulatedMedia", &colours)?;
        Ok(())
    }

    /// Goes to a page of the console, such as `shards?only=crowded`.
    pub fn go(&self, page: &str) -> Result<()> {
        self.driver.go(&format!("{}/#/{page}", self.base))
    }

    /// The title of the page.
    pub fn title(&self) -> Result<String> {
        self.read("return document.title;")
    }

    fn read(&self, script: &str) -> Result<String> {
        let text = self.driver.run(script, &[])?;
        Ok(text.as_str().unwrap_or_default().to_owned())
    }

    /// Waits until there is something; what the page says instead is part of the complaint.
    fn until<T>(&self, what: &str, mut look: impl FnMut() -> Option<T>) -> Result<T> {
        let found = wait::until(what, PATIENCE, &mut look);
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

    /// Has the requests of the console that begin like this come to another end: `broken`, `held`, or the status of an
    /// answer with this body. Those before do so no longer.
    pub fn intercept(&self, requests: &str, outcome: &str, body: &Value) -> Result<()> {
        let arguments = [requests, outcome, &body.to_string()];
        self.driver.run(ANSWERS, &arguments).map(drop)
    }

    /// Lets all requests of the console through again, also those that were held.
    pub fn let_go(&self) -> Result<()> {
        self.intercept("", "", &Value::Null)
    }

    /// Waits until no dialog is open.
    pub fn closed(&self) -> Result<()> {
        let open = "return document.querySelector('dialog[open]') ? 'open' : 'closed';";
        self.until("the end of the dialog", || {
            (self.read(open).ok()? == "closed").then_some(())
        })
    }

    /// Clicks on what has this label.
    pub fn click(&self, label: &str) -> Result<()> {
        self.click_near("", label)
    }

    /// Clicks on what has this label, in the row or part of the page that holds another text.
    pub fn click_near(&self, near: &str, label: &str) -> Result<()> {
        // The page may change between the look and the click, and a message may be in front for a moment.
        self.until(&format!("{label:?} to click near {near:?}"), || {
            let found = self.driver.find(FIND, &[label, near]).ok()??;
            self.driver.click(&found).ok()
        })
    }

    /// Clicks, agrees to the question that follows, and waits until it is done.
    pub fn agree(&self, near: &str, label: &str, answer: &str) -> Result<()> {
        self.click_near(near, label)?;
        self.click(answer)?;
        self.closed()
    }

    /// Writes into a field of the dialog, chooses from a list, or sets a mark.
    pub fn fill(&self, name: &str, value: &str) -> Result<()> {
        let field = || self.driver.find(FIELD, &[name, value]).ok()?;
        let field: Element = self.until(&format!("the field {name}"), field)?;
        let kind = self.read(&format!(
            "return [...document.querySelectorAll('dialog[open] [name={name}]')].at(-1).type;"
        ))?;
        match kind.as_str() {
            "select-one" | "checkbox" => self.driver.click(&field),
            _ => self.driver.write(&field, value),
        }
    }

    /// Looks at the page in every way, keeps pictures of it, and checks that it can be used.
    pub fn picture(&self, name: &str) -> Result<()> {
        for sight in SIGHTS {
            self.sight(sight, HEIGHT)?;
            let faults = self.driver.run(FAULTS, &[&sight.1.to_string()])?;
            ensure!(faults == json!([]), "{name}, {}: {faults:#}", sight.0);
            let height = self
                .driver
                .run("return document.documentElement.scrollHeight;", &[])?;
            self.sight(
                sight,
                height.as_u64().unwrap_or(HEIGHT).clamp(HEIGHT, HEIGHT_MAX),
            )?;
            let path = pictures()?.join(format!("{name}-{}.png", sight.0));
            fs::write(path, self.driver.picture()?).context("keep a picture")?;
        }
        self.sight(SIGHTS[0], HEIGHT)
    }

    /// Fails if the page has complained since the last time, other than of what was expected.
    pub fn is_content(&self, expected: Option<&str>) -> Result<()> {
        let mut complaints = self.driver.complaints()?;
        complaints
            .retain(|complaint| expected.is_none_or(|expected| !complaint.contains(expected)));
        ensure!(complaints.is_empty(), "the page complains: {complaints:#?}");
        Ok(())
    }
}
