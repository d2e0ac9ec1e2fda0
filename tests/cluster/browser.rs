//! A browser that a test looks through and clicks with: headless Chromium, spoken to over two pipes.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, killpg};
use nix::sys::stat::Mode;
use nix::unistd::{Pid, mkfifo};
use serde_json::{Value, json};

/// A page shows in a second what it is waited for; a busy machine takes longer.
const PATIENCE: Duration = Duration::from_secs(60);

/// The sizes of window that every page must fit.
pub const PROJECTOR: (u32, u32) = (1280, 720);
pub const PHONE: (u32, u32) = (390, 844);

/// Headless Chromium, which keeps what it writes in a directory and reaches no other machine.
pub fn headless(chromium: &Path, directory: &Path) -> Command {
    let mut command = Command::new(chromium);
    for variable in ["HOME", "XDG_CACHE_HOME", "XDG_CONFIG_HOME", "XDG_RUNTIME_DIR", "TMPDIR"] {
        command.env(variable, directory);
    }
    // In a container, and as root, there is no sandbox. The pages are our own.
    command.args(["--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run", "--disable-sync"]);
    command.args(["--disable-background-networking", "--disable-component-update"]);
    command
        .arg("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
        .arg(format!("--user-data-dir={}", directory.join("profile").display()));
    command.process_group(0);
    command
}

/// Ends a browser with everything it started.
pub fn end(browser: &mut Child) {
    // Its helpers are in the group; when none is left, nothing is there to be killed.
    let _ = killpg(Pid::from_raw(browser.id().cast_signed()), Signal::SIGKILL);
    let _ = browser.wait();
}

/// A page that is open in a browser.
pub struct OpenPage {
    browser: Child,
    commands: File,
    responses: BufReader<File>,
    session: Value,
    next: u64,
    _directory: tempfile::TempDir,
}

impl OpenPage {
    /// Opens a page in a window of this size.
    pub fn open(chromium: &Path, url: &str, size: (u32, u32), is_dark: bool) -> Self {
        let (width, height) = size;
        let directory = tempfile::tempdir().unwrap();
        let [commands, responses] = ["commands", "answers"].map(|name| directory.path().join(name));
        for pipe in [&commands, &responses] {
            mkfifo(pipe, Mode::S_IRUSR | Mode::S_IWUSR).unwrap();
        }
        let browser = headless(chromium, directory.path());
        // Chromium reads its third descriptor and writes its fourth; a shell opens them without unsafe code.
        let mut command = Command::new("sh");
        command.args(["-c", r#"exec "$@" 3<commands 4>answers"#, "sh"]).arg(browser.get_program()).args(browser.get_args());
        command.arg("--remote-debugging-pipe").arg(format!("--window-size={width},{height}"));
        command.envs(browser.get_envs().filter_map(|(name, value)| Some((name, value?))));
        command.current_dir(directory.path()).process_group(0);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(directory.path().join("log")).unwrap());
        let browser = command.spawn().unwrap();
        // Each waits for the other end.
        let commands = File::options().write(true).open(commands).unwrap();
        let responses = BufReader::new(File::open(responses).unwrap());
        let mut page = Self { browser, commands, responses, session: Value::Null, next: 0, _directory: directory };
        let target = page.call("Target.createTarget", &json!({ "url": "about:blank" }))["targetId"].clone();
        page.session = page.call("Target.attachToTarget", &json!({ "targetId": target, "flatten": true }))["sessionId"].clone();
        page.set_dark(is_dark);
        page.resize(size);
        page.call("Page.navigate", &json!({ "url": url }));
        page
    }

    pub fn set_dark(&mut self, is_dark: bool) {
        let scheme = if is_dark { "dark" } else { "light" };
        let features = json!([{ "name": "prefers-color-scheme", "value": scheme }]);
        self.call("Emulation.setEmulatedMedia", &json!({ "features": features }));
    }

    pub fn resize(&mut self, (width, height): (u32, u32)) {
        let size = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.call("Emulation.setDeviceMetricsOverride", &size);
    }

    /// The text that overlaps other text or is cut off, and whether the page is wider than its window.
    pub fn layout_problems(&mut self) -> Vec<String> {
        serde_json::from_value(self.evaluate(include_str!("layout.js"))).expect("the layout script failed")
    }

    /// Sends a command of the DevTools protocol, and returns its result.
    fn call(&mut self, method: &str, parameters: &Value) -> Value {
        self.next += 1;
        let mut message = json!({ "id": self.next, "method": method, "params": parameters });
        if !self.session.is_null() {
            message["sessionId"] = self.session.clone();
        }
        self.commands.write_all(format!("{message}\0").as_bytes()).unwrap();
        loop {
            let mut response = Vec::new();
            self.responses.read_until(0, &mut response).unwrap();
            response.pop().expect("the browser has ended");
            let response: Value = serde_json::from_slice(&response).unwrap();
            if response["id"] == self.next {
                // A page that is being reloaded has no result yet, and whoever waits for one asks again.
                let is_reloading = method == "Runtime.evaluate" && response["error"]["message"] == "Inspected target navigated or closed";
                assert!(response["error"].is_null() || is_reloading, "{method}: {response}");
                return response["result"].clone();
            }
        }
    }

    /// The value of an expression on the page.
    pub fn evaluate(&mut self, expression: &str) -> Value {
        self.call("Runtime.evaluate", &json!({ "expression": expression, "returnByValue": true }))["result"]["value"].clone()
    }

    /// Waits until an expression is true on the page.
    pub fn wait_for(&mut self, expression: &str) {
        let since = Instant::now();
        while self.evaluate(expression) != true {
            if since.elapsed() > PATIENCE {
                panic!("{expression} did not become true. The page:\n{}", self.evaluate("document.body.innerText"));
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Opens another address, and waits until the new document has loaded.
    pub fn go_to(&mut self, url: &str) {
        self.leave(&format!("location.href = {url:?}"));
    }

    pub fn reload(&mut self) {
        self.leave("location.reload()");
    }

    fn leave(&mut self, statement: &str) {
        self.evaluate(&format!("window.isOld = true; {statement}"));
        self.wait_for("!window.isOld && document.readyState === 'complete'");
    }

    /// Double-clicks a button as soon as it can be used.
    pub fn double_click(&mut self, id: &str) {
        let button = format!("document.getElementById({id:?})");
        self.wait_for(&format!("{button}?.checkVisibility({{ visibilityProperty: true }}) === true && !{button}.disabled"));
        self.evaluate(&format!("for (const detail of [1, 2]) {button}.dispatchEvent(new MouseEvent('click', {{ detail }}))"));
    }

    /// Writes what the page looks like.
    pub fn picture(&mut self, file: &Path) {
        let picture = self.call("Page.captureScreenshot", &json!({ "format": "png" }));
        fs::write(file, base64_decoded(picture["data"].as_str().unwrap())).unwrap();
    }
}

fn base64_decoded(text: &str) -> Vec<u8> {
    use base64::Engine as _;
    base64::engine::general_purpose::STANDARD.decode(text).unwrap()
}

impl Drop for OpenPage {
    fn drop(&mut self) {
        end(&mut self.browser);
    }
}
