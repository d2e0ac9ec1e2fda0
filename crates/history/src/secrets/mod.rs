//! The secrets that this process knows, and their masks. Nothing else in ticketcd decides what a secret is or how it is hidden.
//!
//! Whoever learns a secret [adds](add) it, and those in the environment and the arguments are known from the start. Everything that leaves the process
//! passes through one of four masks: [`mask`] for messages, a [`Stream`] for the output of other programs, an [`EventMask`] for the
//! history, and [`hide`] for commands that must run again later. The list is global because a message can be printed from anywhere.
//!
//! A weak secret such as `root` or `password` also occurs by coincidence. Masking it in a message would give it away, and masking it in
//! etcd's errors or the shop's records could change a verdict. So it is masked only in what the user's own programs write.

mod commands;
mod discovery;
mod events;
mod forms;
mod keys;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::io::{self, Read};
use std::sync::{Arc, LazyLock, PoisonError, RwLock};

use itertools::Itertools as _;

pub use commands::{MissingSecret, hidden_in, hide, hide_words, reveal};
pub use events::EventMask;
use forms::Forms;
pub use forms::is_masked;

/// Passes the secrets to another process of ticketcd, one in each line.
const HANDED_OVER: &str = "TICKETCD_MASKED";

#[derive(Clone, Debug, PartialEq, Eq)]
struct Secret {
    /// The environment variable that holds it, or that can supply it to a later command.
    name: String,
    value: String,
}

#[derive(Default)]
struct Known {
    secrets: Vec<Secret>,
    all: Arc<Forms>,
    distinctive: Arc<Forms>,
}

static KNOWN: LazyLock<RwLock<Arc<Known>>> = LazyLock::new(|| {
    let variables = std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let arguments = std::env::args_os().filter_map(|argument| argument.into_string().ok());
    let found = discovery::in_environment(variables.sorted()).into_iter().chain(discovery::in_own_arguments(arguments));
    RwLock::new(Arc::new(Known::default().with(found)))
});

impl Known {
    fn now() -> Arc<Self> {
        Arc::clone(&KNOWN.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn with(&self, more: impl IntoIterator<Item = Secret>) -> Self {
        let mut secrets = self.secrets.clone();
        for Secret { name, value } in more {
            if value.is_empty() || secrets.iter().any(|known| known.value == value) {
                continue;
            }
            let mut free = name.clone();
            for number in 2.. {
                if secrets.iter().all(|known| known.name != free) {
                    break;
                }
                free = format!("{name}_{number}");
            }
            secrets.push(Secret { name: free, value });
        }
        let all = Forms::of(secrets.iter().map(|secret| secret.value.as_str()));
        let distinctive = all.only(|form| form.is_distinctive);
        Self { secrets, all: Arc::new(all), distinctive: Arc::new(distinctive) }
    }
}

fn learn(secrets: Vec<Secret>) {
    if !secrets.is_empty() {
        let mut known = KNOWN.write().unwrap_or_else(PoisonError::into_inner);
        *known = Arc::new(known.with(secrets));
    }
}

/// Masks a value from now on. `name` is the environment variable that holds it, or that could.
pub fn add(name: &str, value: &str) {
    learn(vec![Secret { name: name.to_owned(), value: value.to_owned() }]);
}

/// Masks the credentials among the words of a command from now on: those in URLs, and the values of options such as `--api-key`.
pub fn add_from_command<'word>(words: impl IntoIterator<Item = &'word str>) {
    learn(discovery::in_command(&words.into_iter().collect_vec()));
}

/// The environment variable that tells another process of ticketcd what to mask, if there is anything.
pub fn handed_over() -> Option<(&'static str, String)> {
    let values = Known::now().secrets.iter().map(|secret| &secret.value).join("\n");
    (!values.is_empty()).then_some((HANDED_OVER, values))
}

/// A message with `***` in place of each secret.
pub fn mask(message: &str) -> Cow<'_, str> {
    Known::now().distinctive.mask_text(message)
}

/// The same for what the user's program has printed, where weak secrets are masked too. Call it before you shorten the text.
pub fn mask_output(output: &str) -> Cow<'_, str> {
    Known::now().all.mask_text(output)
}

/// Masks output that arrives in pieces, even if a secret is split between two of them.
pub struct Stream {
    forms: Arc<Forms>,
    /// The end of the last piece, which may be the beginning of a secret.
    held: Vec<u8>,
}

impl Stream {
    /// For what the user's program or script prints.
    pub fn of_program() -> Self {
        Self { forms: Arc::clone(&Known::now().all), held: Vec::new() }
    }

    /// Returns as much of the output as can be masked so far. An empty piece marks the end, and returns the rest.
    pub fn pass<'piece>(&mut self, piece: &'piece [u8]) -> Cow<'piece, [u8]> {
        if self.forms.is_empty() {
            return piece.into();
        }
        let mut ready = std::mem::take(&mut self.held);
        ready.extend_from_slice(piece);
        if !piece.is_empty() {
            self.held = ready.split_off(self.forms.settled(&ready));
        }
        self.forms.mask_bytes(&ready).unwrap_or(ready).into()
    }
}

/// A member's log without the secrets. etcd logs the keys of slow and failed requests.
pub fn masked_log<'input>(input: impl Read + 'input) -> Box<dyn Read + 'input> {
    let forms = Arc::clone(&Known::now().distinctive);
    if forms.is_empty() {
        return Box::new(input);
    }
    Box::new(MaskedReader { input, stream: Stream { forms, held: Vec::new() }, ready: io::Cursor::default() })
}

struct MaskedReader<Input> {
    input: Input,
    stream: Stream,
    ready: io::Cursor<Vec<u8>>,
}

impl<Input: Read> Read for MaskedReader<Input> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut is_over = buffer.is_empty();
        loop {
            let length = self.ready.read(buffer)?;
            if length > 0 || is_over {
                return Ok(length);
            }
            let length = self.input.read(buffer)?;
            is_over = length == 0;
            self.ready = io::Cursor::new(self.stream.pass(&buffer[..length]).into_owned());
        }
    }
}
