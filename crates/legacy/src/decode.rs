//! Decodes fields. Numbers are little-endian, and bytes follow their length, a `u32`.

/// A decoded value, or the reason why the bytes are none.
pub(crate) type Decoded<T> = Result<T, &'static str>;

/// A shard of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Deserialize)]
pub(crate) struct Address {
    pub(crate) node: u16,
    pub(crate) shard: u16,
}

/// The fields that were not read yet.
pub(crate) struct Fields<'a>(pub(crate) &'a [u8]);

impl<'a> Fields<'a> {
    pub(crate) fn take(&mut self, bytes: usize) -> Decoded<&'a [u8]> {
        self.0.split_off(..bytes).ok_or("a field is cut off")
    }

    fn array<const N: usize>(&mut self) -> Decoded<[u8; N]> {
        Ok(self.take(N)?.try_into().expect("it has that length"))
    }

    pub(crate) fn u8(&mut self) -> Decoded<u8> {
        self.array().map(u8::from_le_bytes)
    }

    pub(crate) fn u16(&mut self) -> Decoded<u16> {
        self.array().map(u16::from_le_bytes)
    }

    pub(crate) fn u32(&mut self) -> Decoded<u32> {
        self.array().map(u32::from_le_bytes)
    }

    pub(crate) fn u64(&mut self) -> Decoded<u64> {
        self.array().map(u64::from_le_bytes)
    }

    pub(crate) fn bytes(&mut self) -> Decoded<&'a [u8]> {
        let length = self.u32()?;
        self.take(length as usize)
    }

    pub(crate) fn address(&mut self) -> Decoded<Address> {
        Ok(Address { node: self.u16()?, shard: self.u16()? })
    }

    /// Reads items that follow their number, a `u16`.
    pub(crate) fn list<T>(&mut self, item: impl Fn(&mut Self) -> Decoded<T>) -> Decoded<Vec<T>> {
        (0..self.u16()?).map(|_| item(self)).collect()
    }

    /// Reads items up to the end.
    pub(crate) fn rest<T>(mut self, item: impl Fn(&mut Self) -> Decoded<T>) -> Decoded<Vec<T>> {
        std::iter::from_fn(|| (!self.0.is_empty()).then(|| item(&mut self))).collect()
    }
}
