//! Masks secrets in keys without changing the order of any two keys, so that ranges, sorted responses and audits still check out.
//!
//! A fixed mask would move `/api-keys/admin-token` past its neighbours. So the first time that a key contains a secret, we choose an
//! *anchor*: the shortest beginning of that key that includes two bytes of the secret and that no earlier key shares, here
//! `/api-keys/ad`. Keys outside an anchor stay as they are, and the anchor itself fixes their order against those inside. In every key
//! inside, the part that agrees with the secret becomes a mask that sorts as that part did:
//!
//! | key | recorded as |
//! |---|---|
//! | `/api-keys/adam` | `/api-keys/ad[secret 000-000002]am`: it leaves the secret downwards after 2 bytes |
//! | `/api-keys/admin-token/uses` | `/api-keys/ad[secret 000]/uses` |
//! | `/api-keys/adult` | `/api-keys/ad[secret 001~999997]ult`: upwards, where an earlier difference sorts later |

use std::collections::BTreeSet;
use std::ops::Bound;

use rustc_hash::FxHashMap;

use super::forms::{Forms, HEAD_BYTES, MARK, Nearest};

/// Far more than a variable or an argument can hold.
const POSITION_MAX: usize = 999_999;

#[derive(Clone, Copy)]
struct Anchor {
    /// Where the secret begins.
    start: usize,
    end: usize,
    /// Whether it includes the whole secret, because an earlier key differs from it only in the last byte.
    is_whole: bool,
}

#[derive(Default)]
pub(super) struct KeyMask {
    /// By their bytes.
    anchors: FxHashMap<Vec<u8>, Anchor>,
    /// The keys so far, each up to the end of its last part that resembles a secret. Most keys have no such part.
    seen: BTreeSet<Vec<u8>>,
}

impl KeyMask {
    /// `None` if the key stays as it is. Every key and range end of the run must pass through here, with the same forms.
    pub(super) fn mask(&mut self, forms: &Forms, key: &[u8]) -> Option<Vec<u8>> {
        let resembling = forms.candidates(key, 0).filter_map(|start| Some(start + forms.nearest(&key[start..])?.common)).max()?;
        let mut masked = Vec::new();
        let mut done = 0;
        while let Some(anchor) = self.existing_anchor(forms, key, done).or_else(|| self.new_anchor(forms, key, done)) {
            let rest = &key[anchor.start..];
            let Nearest { number, form, common } = forms.nearest(rest)?;
            masked.extend_from_slice(&key[done..anchor.end]);
            if anchor.is_whole
                && let Some(last) = masked.pop()
            {
                // This sorts just below the secret.
                masked.extend([last.saturating_sub(1), 0xff, 0xff, 0xff, 0xff]);
            }
            let mask = if common == form.bytes.len() {
                format!("{MARK}{number:03}]")
            } else if *rest < *form.bytes {
                format!("{MARK}{number:03}-{common:06}]")
            } else {
                format!("{MARK}{number:03}~{:06}]", POSITION_MAX.saturating_sub(common))
            };
            masked.extend(mask.bytes());
            done = anchor.start + common;
        }
        if !self.seen.contains(&key[..resembling]) {
            self.seen.insert(key[..resembling].to_vec());
        }
        if done == 0 {
            return None;
        }
        masked.extend_from_slice(&key[done..]);
        Some(masked)
    }

    fn existing_anchor(&self, forms: &Forms, key: &[u8], from: usize) -> Option<Anchor> {
        forms.candidates(key, from).find_map(|start| {
            let ends = start + HEAD_BYTES..=start + forms.nearest(&key[start..])?.common;
            ends.filter_map(|end| self.anchors.get(&key[..end])).find(|anchor| anchor.start == start).copied()
        })
    }

    fn new_anchor(&mut self, forms: &Forms, key: &[u8], from: usize) -> Option<Anchor> {
        let anchor = forms.candidates(key, from).find_map(|start| {
            let (_, form) = forms.at_start(&key[start..])?;
            let secret_end = start + form.bytes.len();
            let end = (start + HEAD_BYTES..=secret_end).find(|end| !self.has_seen(&key[..*end]))?;
            let is_whole = end == secret_end;
            // Just below a range end lies its secret.
            (!(is_whole && form.is_range_end)).then_some(Anchor { start, end, is_whole })
        })?;
        self.anchors.insert(key[..anchor.end].to_vec(), anchor);
        Some(anchor)
    }

    fn has_seen(&self, beginning: &[u8]) -> bool {
        let mut from_there = self.seen.range::<[u8], _>((Bound::Included(beginning), Bound::Unbounded));
        from_there.next().is_some_and(|key| key.starts_with(beginning))
    }
}
