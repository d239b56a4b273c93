//! Headless Chromium in the lab's network, driven through WebDriver.

use crate::lab::{Lab, Switch, eventually};
use anyhow::{Context, Result, anyhow, ensure};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// The lab's network has a loopback interface of its own.
const PORT: u16 = 9515;
const SOON: Duration = Duration::from_secs(30);
/// Longer than any page takes to load.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(180);
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";

pub struct Browser {
    switch: Switch,
    driver: Child,
    session: String,
    folder: tempfile::TempDir,
}

impl Browser {
    pub fn start(lab: &Lab) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        // Otherwise each of Chromium's threads would weigh as much as a whole host.
        let mut command = Command::new("nice");
        command
            .args(["--adjustment=6", "chromedriver"])
            .arg(format!("--port={PORT}"))
            .env("TMPDIR", folder.path())
            .process_group(0);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let driver = lab
            .beside_hosts(|| command.spawn())?
            .context("cannot start chromedriver")?;
        let mut browser = Browser {
            switch: lab.switch(),
            driver,
            session: String::new(),
            folder,
        };
        eventually(SOON, "chromedriver to start", || {
            browser.send("GET", "/status", &json!({})).map(Some)
        })?;
        let arguments = [
            "--headless",
            "--no-sandbox",
            "--no-proxy-server",
            "--disable-gpu",
            "--disable-dev-shm-usage",
            "--window-size=1400,1000",
        ];
        let options = json!({"args": arguments, "prefs": {"download.default_directory": browser.folder.path().join("downloads")}});
        let wanted = json!({"acceptInsecureCerts": true, "goog:chromeOptions": options, "goog:loggingPrefs": {"browser": "SEVERE"}});
        let session = browser.send(
            "POST",
            "/session",
            &json!({"capabilities": {"alwaysMatch": wanted}}),
        )?;
        browser.session = format!(
            "/session/{}",
            session["sessionId"].as_str().context("no session")?
        );
        Ok(browser)
    }

    /// `address` may be a path on the current site.
    pub fn open(&self, address: &str) -> Result<()> {
        let url = match address.starts_with('/') {
            true => self.script("return location.origin + arguments[0]", address)?,
            false => address.trim().into(),
        };
        self.post("/url", &json!({ "url": url }))?;
        self.settle()
    }

    /// Clicks the link, button or label whose text starts with `label`.
    pub fn click(&self, label: &str) -> Result<()> {
        let path = format!(
            "//*[self::a or self::button or self::label][starts-with(normalize-space(), '{label}')]"
        );
        eventually(SOON, &format!("{label:?} to be clicked"), || {
            self.post(&format!("{}/click", self.find("xpath", &path)?), &json!({}))
                .map(Some)
        })?;
        self.settle()
    }

    /// Replaces the text of the field with this name.
    pub fn fill(&self, name: &str, text: &str) -> Result<()> {
        let field = eventually(SOON, name, || {
            self.find("css selector", &format!("[name={name}]"))
                .map(Some)
        })?;
        self.post(&format!("{field}/clear"), &json!({}))?;
        self.post(&format!("{field}/value"), &json!({ "text": text }))
            .map(drop)
    }

    /// Gives these files to the file input with this ID.
    pub fn choose_files(&self, id: &str, files: &[std::path::PathBuf]) -> Result<()> {
        let field = self.find("css selector", &format!("#{id}"))?;
        let text = Vec::from_iter(files.iter().map(|it| it.to_string_lossy())).join("\n");
        self.post(&format!("{field}/value"), &json!({ "text": text }))
            .map(drop)
    }

    /// Waits, without reloading the page, until the element visibly has the text. Returns all its text.
    pub fn shows(&self, selector: &str, text: &str, timeout: Duration) -> Result<String> {
        let shown = eventually(timeout, &format!("{selector} to show {text:?}"), || {
            let element = self.find("css selector", selector)?;
            let shown = self.send(
                "GET",
                &format!("{}{element}/text", self.session),
                &json!({}),
            )?;
            let shown = shown.as_str().unwrap_or_default();
            ensure!(shown.contains(text), "it shows: {shown}");
            Ok(Some(shown.to_owned()))
        });
        shown.map_err(|error| anyhow!("{error:#}\n{}", self.describe()))
    }

    /// The page's address, its text and the browser's log. Chromium's own error page names its error in the text.
    fn describe(&self) -> String {
        let script = "return `${location.href}\\n${document.body?.innerText.slice(0, 4000)}`";
        let text = |answer: Result<Value>| match answer {
            Ok(Value::String(text)) => text,
            Ok(other) => format!("{other:#}"),
            Err(error) => format!("unknown: {error:#}"),
        };
        let page = text(self.execute(script, ""));
        let log = text(self.log());
        format!("the page is {page}\nthe browser's log is {log}")
    }

    /// The errors since the last call.
    fn log(&self) -> Result<Value> {
        self.post("/se/log", &json!({"type": "browser"}))
    }

    pub fn script(&self, script: &str, argument: &str) -> Result<Value> {
        self.settle()?;
        self.execute(script, argument)
    }

    pub fn clipboard(&self) -> Result<String> {
        self.post(
            "/permissions",
            &json!({"descriptor": {"name": "clipboard-read"}, "state": "granted"}),
        )?;
        Ok(serde_json::from_value(
            self.script("return navigator.clipboard.readText()", "")?,
        )?)
    }

    /// Waits for a download whose name ends with `suffix`.
    pub fn downloaded(&self, suffix: &str) -> Result<Vec<u8>> {
        eventually(COMMAND_TIMEOUT, "a download", || {
            let mut files = std::fs::read_dir(self.folder.path().join("downloads"))?
                .flatten()
                .map(|it| it.path());
            let file = files.find(|path| path.to_string_lossy().ends_with(suffix));
            let content = file.map(std::fs::read).transpose()?;
            // An empty file may stand under the name until Chromium renames the finished one to it.
            Ok(content.filter(|content| !content.is_empty()))
        })
    }

    /// Fails if a script has thrown an error or the content security policy has blocked something.
    pub fn ensure_no_errors(&self) -> Result<()> {
        let mut entries: Vec<Value> = serde_json::from_value(self.log()?)?;
        entries.retain(|it| it["source"] != "network");
        ensure!(entries.is_empty(), "{entries:#?}");
        Ok(())
    }

    /// Fails if a phone would have to scroll the page sideways, or a form runs out of its section. Wide tables scroll by themselves.
    pub fn ensure_fits_phone(&self) -> Result<()> {
        let script = "const right = (it) => it.getBoundingClientRect().right;
            const controls = [...document.querySelectorAll('section :is(input, select, textarea, button):not(table *)')];
            const outside = controls.filter((it) => right(it) > right(it.closest('section')));
            const { scrollWidth, clientWidth } = document.documentElement;
            return [...(scrollWidth > clientWidth ? [`${scrollWidth} px`] : []), ...outside.map((it) => it.outerHTML)].join()";
        let chrome = |command: &str, params: Value| {
            self.post(
                "/goog/cdp/execute",
                &json!({"cmd": command, "params": params}),
            )
        };
        let phone = json!({"width": 375, "height": 667, "deviceScaleFactor": 1, "mobile": false});
        chrome("Emulation.setDeviceMetricsOverride", phone)?;
        let too_wide = self.script(script, "");
        chrome("Emulation.clearDeviceMetricsOverride", json!({}))?;
        let too_wide = too_wide?;
        ensure!(too_wide == "", "too wide for a phone: {too_wide}");
        Ok(())
    }

    /// Saves the page in light, dark and narrow variants, if QUORATE_SCREENSHOTS names a directory.
    pub fn screenshot(&self, name: &str) -> Result<()> {
        let Some(folder) = std::env::var_os("QUORATE_SCREENSHOTS") else {
            return Ok(());
        };
        std::fs::create_dir_all(&folder)?;
        let chrome = |command: &str, params| {
            self.post(
                "/goog/cdp/execute",
                &json!({"cmd": command, "params": params}),
            )
        };
        for (variant, scheme, width) in [
            ("narrow", "light", 400),
            ("dark", "dark", 1400),
            ("light", "light", 1400),
        ] {
            let resize = |height| {
                chrome(
                    "Emulation.setDeviceMetricsOverride",
                    json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false}),
                )
            };
            chrome(
                "Emulation.setEmulatedMedia",
                json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]}),
            )?;
            resize(json!(400))?;
            resize(self.script(
                "return Math.min(document.documentElement.scrollHeight, 1600)",
                "",
            )?)?;
            let image = chrome("Page.captureScreenshot", json!({}))?;
            std::fs::write(
                Path::new(&folder).join(format!("{name}-{variant}.png")),
                BASE64_STANDARD.decode(image["data"].as_str().unwrap_or_default())?,
            )?;
        }
        chrome("Emulation.clearDeviceMetricsOverride", json!({})).map(drop)
    }

    /// WebDriver waits only for navigations, but the console's script fetches each page and posts each form.
    fn settle(&self) -> Result<()> {
        let script =
            "return document.readyState == 'complete' && !document.documentElement.dataset.loading";
        eventually(COMMAND_TIMEOUT, "the page to load", || {
            Ok((self.execute(script, "")? == true).then_some(()))
        })
    }

    fn execute(&self, script: &str, argument: &str) -> Result<Value> {
        self.post(
            "/execute/sync",
            &json!({"script": script, "args": [argument]}),
        )
    }

    fn find(&self, using: &str, value: &str) -> Result<String> {
        self.settle()?;
        let found = self.post("/element", &json!({"using": using, "value": value}))?;
        Ok(format!(
            "/element/{}",
            found[ELEMENT].as_str().context("no element")?
        ))
    }

    fn post(&self, path: &str, body: &Value) -> Result<Value> {
        self.send("POST", &format!("{}{path}", self.session), body)
    }

    fn send(&self, method: &str, path: &str, body: &Value) -> Result<Value> {
        let mut stream = self
            .switch
            .enter(|| TcpStream::connect(("127.0.0.1", PORT)))??;
        stream.set_read_timeout(Some(COMMAND_TIMEOUT))?;
        let body = body.to_string();
        stream.write_all(
            format!(
                "{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            )
            .as_bytes(),
        )?;
        let mut reader = BufReader::new(stream);
        let mut length = 0;
        for line in reader.by_ref().lines() {
            match line?.to_ascii_lowercase().split_once(':') {
                Some(("content-length", value)) => length = value.trim().parse()?,
                None if length > 0 => break,
                Some(_) | None => {}
            }
        }
        let value = serde_json::from_reader::<_, Value>(reader.take(length))?["value"].take();
        ensure!(value["error"].is_null(), "{}", value["message"]);
        Ok(value)
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = killpg(
            Pid::from_raw(self.driver.id().cast_signed()),
            Signal::SIGKILL,
        );
        let _ = self.driver.wait();
    }
}
