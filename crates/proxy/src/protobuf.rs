//! The fields of a message of Protocol Buffers, where they lie: a key or a value is copied once, into its event.

/// The value of a field, as the type that its message gives it. One of another wire type is zero, or empty.
#[derive(Clone, Copy, Default)]
pub(crate) struct Value<'message> {
    pub(crate) is_number: bool,
    pub(crate) unsigned: u64,
    pub(crate) bytes: &'message [u8],
}

impl Value<'_> {
    pub(crate) fn signed(self) -> i64 {
        self.unsigned.cast_signed()
    }

    pub(crate) fn is_set(self) -> bool {
        self.unsigned != 0
    }
}

/// Passes on each field with its number. None if the message is malformed, or `each` returns none.
pub(crate) fn fields<'message>(mut message: &'message [u8], mut each: impl FnMut(u64, Value<'message>) -> Option<()>) -> Option<()> {
    while !message.is_empty() {
        let tag = varint(&mut message)?;
        let mut value = Value { is_number: tag & 7 == 0, ..Value::default() };
        match tag & 7 {
            0 => value.unsigned = varint(&mut message)?,
            1 => message = message.get(8..)?,
            2 => {
                let length = usize::try_from(varint(&mut message)?).ok()?;
                value.bytes = message.split_off(..length)?;
            }
            5 => message = message.get(4..)?,
            _ => return None,
        }
        each(tag >> 3, value)?;
    }
    Some(())
}

/// The fields 1 to `N` of a message in which none of them is repeated.
pub(crate) fn numbered<const N: usize>(message: &[u8]) -> Option<[Value<'_>; N]> {
    let mut values = [Value::default(); N];
    fields(message, |number, value| {
        if let Some(place) = usize::try_from(number).ok().and_then(|number| values.get_mut(number.checked_sub(1)?)) {
            *place = value;
        }
        Some(())
    })?;
    Some(values)
}

/// Every occurrence of a field that is a message or bytes.
pub(crate) fn repeated<T>(message: &[u8], wanted: u64, mut read: impl FnMut(&[u8]) -> Option<T>) -> Option<Vec<T>> {
    let mut items = Vec::new();
    fields(message, |number, value| {
        if number == wanted {
            items.push(read(value.bytes)?);
        }
        Some(())
    })?;
    Some(items)
}

/// The field of a message that is one `oneof`, with its number.
pub(crate) fn one_of(message: &[u8]) -> Option<(u64, &[u8])> {
    let mut last = None;
    fields(message, |number, value| {
        last = Some((number, value.bytes));
        Some(())
    })?;
    last
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = *bytes.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}
