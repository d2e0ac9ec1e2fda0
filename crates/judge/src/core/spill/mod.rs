//! Collections that keep their older content in the [temporary file](ticketcd_history::spill).
//!
//! A check can rarely forget anything: a broken etcd may repeat a revision from hours ago, and that is just what the check must notice.
//! A healthy history refers only to the recent past, though, so the rest can wait on disk at little cost.

mod list;
mod map;
mod sorter;
mod values;

use std::marker::PhantomData;

use serde::Serialize;
use serde::de::DeserializeOwned;
use ticketcd_history::spill::Block;

pub(crate) use self::list::SpillList;
pub(crate) use self::map::SpillMap;
pub use self::sorter::Sorter;
pub(crate) use self::values::ValueBudget;

/// A size at which something moves to disk. It is tiny in unit tests, so that their short histories take the paths of long runs.
pub(crate) const fn threshold(size: usize) -> usize {
    if cfg!(test) { 2 } else { size }
}

/// Items on disk. The encoding is not self-describing, so their type must not use `skip_serializing_if`.
pub(crate) struct Chunk<T>(Block, PhantomData<T>);

impl<T: Serialize + DeserializeOwned> Chunk<T> {
    pub(crate) fn new(items: &[T]) -> Self {
        Self(Block::new(&postcard::to_vec(items).expect("plain data can be encoded")), PhantomData)
    }

    pub(crate) fn read(&self) -> Vec<T> {
        postcard::from_bytes(&self.0.read()).expect("the chunk was encoded from this type")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;
    use ticketcd_history::Blob;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn a_map_behaves_like_one_in_memory(steps in vec((0..4_u8, prop_oneof![9 => -99..99_i64, 1 => Just(i64::MIN), 1 => Just(i64::MAX)]), 0..300)) {
            let (mut map, mut model) = (SpillMap::default(), BTreeMap::new());
            for (value, (step, key)) in steps.into_iter().enumerate() {
                if step == 0 {
                    prop_assert_eq!(map.remove(key), model.remove(&key));
                } else {
                    prop_assert_eq!(map.get(key), model.insert(key, value));
                    map.insert(key, value);
                }
                prop_assert_eq!(map.first_after(key), model.clone().into_iter().find(|(other, _)| *other > key));
            }
            prop_assert_eq!(map.iter().collect::<BTreeMap<_, _>>(), model);
        }

        #[test]
        fn a_sorter_keeps_the_order_of_equal_keys(keys in vec(-9..9_i64, 0..100)) {
            let mut items: Vec<(i64, u32)> = keys.into_iter().zip((0..100).rev()).collect();
            let mut sorter = Sorter::default();
            items.iter().for_each(|(key, value)| sorter.push(*key, *value));
            items.sort_by_key(|(key, _)| *key);
            prop_assert_eq!(sorter.sorted().collect::<Vec<_>>(), items);
        }
    }

    #[test]
    fn a_list_loads_only_as_far_back_as_needed() {
        let mut list = SpillList::from(Vec::from_iter(0..10_u32));
        list.spill(8);
        assert_eq!(list.recent, [8, 9]);
        list.load_while(|first| *first > 5);
        assert_eq!(list.recent, [4, 5, 6, 7, 8, 9]);
        assert_eq!(list.forget_beyond(2), Some(1));
        list.load_while(|_| true);
        assert_eq!(list.recent, Vec::from_iter(2..10));
    }

    #[test]
    fn values_stay_in_memory_only_while_the_budget_has_room() {
        let (mut budget, value) = (ValueBudget::default(), Blob::from(vec![0; values::BUDGET_FOR_LARGE_BYTES / 2 + 1]));
        let (first, second) = (budget.keep(&value), budget.keep(&value));
        assert!(!first.is_spilled() && second.is_spilled());
        budget.release(&second);
        assert!(budget.keep(&value).is_spilled());
        budget.release(&first);
        assert!(!budget.keep(&value).is_spilled());
    }
}
