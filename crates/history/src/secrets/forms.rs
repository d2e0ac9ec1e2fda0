//! The forms in which secrets are written, and the search for them.

use std::borrow::Cow;

use itertools::Itertools as _;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustc_hash::FxHashSet;

/// Anything shorter occurs everywhere.
const BYTES_MIN: usize = 4;

/// From these lengths on, text is unlikely to occur by coincidence: letters mixed with other characters, and a single word or number.
const MIXED_BYTES_MIN: usize = 6;
const WORD_BYTES_MIN: usize = 12;

/// How many bytes a search looks at before it compares whole forms.
pub(super) const HEAD_BYTES: usize = 2;

/// What the mask of a secret in the history begins with. The number of its form follows, so that different secrets stay different.
pub(super) const MARK: &str = "[secret ";

/// Whether a recorded value has a mask in it. Equal values are still equal, but their order is lost.
pub fn is_masked(value: &[u8]) -> bool {
    value.windows(MARK.len()).any(|part| part == MARK.as_bytes())
}

/// Dates, addresses and versions are not distinctive however long they are, because the members' logs are full of them.
pub(super) fn is_distinctive(text: &str) -> bool {
    let letters = text.bytes().filter(|byte| byte.is_ascii_alphabetic() || !byte.is_ascii()).count();
    match letters {
        0 => text.len() >= WORD_BYTES_MIN && text.bytes().all(|byte| byte.is_ascii_digit()),
        _ if letters == text.len() => text.len() >= WORD_BYTES_MIN,
        _ => text.len() >= MIXED_BYTES_MIN,
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Form {
    pub(super) bytes: Vec<u8>,
    /// Whether it is a secret with its last byte raised by one, as in the end of the range of keys that begin with the secret.
    pub(super) is_range_end: bool,
    pub(super) is_distinctive: bool,
}

/// The form that has the longest common beginning with some bytes.
#[derive(Clone, Copy)]
pub(super) struct Nearest<'forms> {
    pub(super) number: usize,
    pub(super) form: &'forms Form,
    pub(super) common: usize,
}

/// Forms in the order of their bytes.
#[derive(Default)]
pub(super) struct Forms {
    sorted: Vec<Form>,
    is_first_byte: Vec<bool>,
    heads: FxHashSet<[u8; HEAD_BYTES]>,
}

impl Forms {
    /// Each line of a secret counts by itself, because logs are written line by line.
    pub(super) fn of<'secret>(secrets: impl Iterator<Item = &'secret str>) -> Self {
        let mut forms = Vec::new();
        for line in secrets.flat_map(str::lines).filter(|line| line.len() >= BYTES_MIN) {
            let is_distinctive = is_distinctive(line);
            for text in [line, &json_escaped(line), &percent_encoded(line)] {
                forms.push(Form { bytes: text.into(), is_range_end: false, is_distinctive });
            }
            let mut bytes = line.as_bytes().to_vec();
            if let Some(last) = bytes.last_mut() {
                // No byte of UTF-8 is 0xff.
                *last += 1;
            }
            forms.push(Form { bytes, is_range_end: true, is_distinctive });
        }
        Self::new(forms.into_iter().sorted().dedup_by(|one, other| one.bytes == other.bytes).collect())
    }

    fn new(sorted: Vec<Form>) -> Self {
        let heads: FxHashSet<[u8; HEAD_BYTES]> = sorted.iter().filter_map(|form| form.bytes.first_chunk().copied()).collect();
        let is_first_byte = (0..=u8::MAX).map(|byte| heads.iter().any(|head| head[0] == byte)).collect();
        Self { sorted, is_first_byte, heads }
    }

    pub(super) fn only(&self, is_wanted: impl Fn(&Form) -> bool) -> Self {
        Self::new(self.sorted.iter().filter(|form| is_wanted(form)).cloned().collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sorted.is_empty()
    }

    /// The positions from `from` on at which a form may begin.
    pub(super) fn candidates(&self, bytes: &[u8], from: usize) -> impl Iterator<Item = usize> {
        let is_head = |pair: &[u8]| self.is_first_byte.get(usize::from(pair[0])) == Some(&true) && self.heads.contains(pair);
        bytes[from..].windows(HEAD_BYTES).positions(is_head).map(move |position| from + position)
    }

    /// Greater bytes never have a lower number.
    pub(super) fn nearest(&self, bytes: &[u8]) -> Option<Nearest<'_>> {
        let above = self.sorted.partition_point(|form| *form.bytes <= *bytes);
        let neighbours = [Some(above), above.checked_sub(1)].into_iter().flatten().filter_map(|number| {
            let form = self.sorted.get(number)?;
            let common = form.bytes.iter().zip(bytes).take_while(|(one, other)| one == other).count();
            Some(Nearest { number, form, common })
        });
        neighbours.max_by_key(|nearest| nearest.common)
    }

    /// The longest form that the bytes begin with, and its number.
    pub(super) fn at_start(&self, bytes: &[u8]) -> Option<(usize, &Form)> {
        let above = self.sorted.partition_point(|form| *form.bytes <= *bytes);
        let mut with_same_head = self.sorted[..above].iter().enumerate().rev().take_while(|(_, form)| form.bytes.first() == bytes.first());
        with_same_head.find(|(_, form)| bytes.starts_with(&form.bytes))
    }

    /// The position, the number and the form of the first occurrence from `from` on.
    fn find(&self, bytes: &[u8], from: usize) -> Option<(usize, usize, &Form)> {
        self.candidates(bytes, from).find_map(|start| self.at_start(&bytes[start..]).map(|(number, form)| (start, number, form)))
    }

    /// `None` if there is nothing to replace.
    fn replace(&self, bytes: &[u8], mask: impl Fn(usize, &Form) -> String) -> Option<Vec<u8>> {
        let mut masked = Vec::new();
        let mut done = 0;
        while let Some((start, number, form)) = self.find(bytes, done) {
            masked.extend_from_slice(&bytes[done..start]);
            masked.extend(mask(number, form).bytes());
            done = start + form.bytes.len();
        }
        if done == 0 {
            return None;
        }
        masked.extend_from_slice(&bytes[done..]);
        Some(masked)
    }

    /// For people to read. The `@` after the credentials of a URL stays, so that it still looks like a URL.
    pub(super) fn mask_bytes(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        self.replace(bytes, |_, form| if form.bytes.ends_with(b"@") { "***@" } else { "***" }.to_owned())
    }

    pub(super) fn mask_text<'text>(&self, text: &'text str) -> Cow<'text, str> {
        self.mask_bytes(text.as_bytes()).map_or(text.into(), |masked| String::from_utf8_lossy(&masked).into_owned().into())
    }

    /// For the checks to read: different values stay different.
    pub(super) fn mask_value(&self, value: &[u8]) -> Option<Vec<u8>> {
        self.replace(value, |number, _| format!("{MARK}{number:03}]"))
    }

    /// How many of the bytes can be masked without knowing what follows them.
    pub(super) fn settled(&self, bytes: &[u8]) -> usize {
        let longest = self.sorted.iter().map(|form| form.bytes.len()).max().unwrap_or(0);
        let is_unfinished = |start: &usize| self.sorted.iter().any(|form| form.bytes.starts_with(&bytes[*start..]));
        let settled = (bytes.len().saturating_sub(longest)..bytes.len()).find(is_unfinished).unwrap_or(bytes.len());
        // The end of a complete secret may look like the beginning of another.
        let mut done = 0;
        while let Some((start, _, form)) = self.find(bytes, done).filter(|(start, ..)| *start < settled) {
            done = start + form.bytes.len();
        }
        settled.max(done)
    }
}

pub(super) fn json_escaped(text: &str) -> String {
    let quoted = serde_json::Value::from(text).to_string();
    quoted[1..quoted.len() - 1].to_owned()
}

pub(super) fn percent_encoded(text: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, ESCAPED).to_string()
}
