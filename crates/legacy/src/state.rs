//! Computes the rows of a range from its snapshot and its commands.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::{
    decode::{Decoded, Fields},
    outcomes::{Attempt, Outcomes},
    replica::Replica,
};

const MAX_KEY_BYTES: usize = 4 << 10;
const MAX_VALUE_BYTES: usize = 1 << 20;

/// The rows of a database.
///
/// A timestamp is given by its bits: microseconds since the Unix epoch, then a counter of 12 bits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contents {
    /// The rows by key. A key has 1 to 4,096 bytes.
    pub rows: BTreeMap<Bytes, Version>,
    /// The timestamp of the last commit. No version is above it.
    pub last_ts: u64,
}

/// The newest version of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// The timestamp of the commit that wrote it.
    pub ts: u64,
    /// The value, of at most 1 MiB.
    pub value: Bytes,
}

/// An item of a snapshot.
pub(crate) enum Item<'a> {
    Digest,
    Outcomes(&'a [u8]),
    Row { key: &'a [u8], ts: u64, value: &'a [u8] },
    RangeMap(&'a [u8]),
    LastTs(u64),
}

/// Decodes a part of a snapshot.
pub(crate) fn items(part: &[u8]) -> Decoded<Vec<Item<'_>>> {
    Fields(part).rest(|fields| {
        Ok(match fields.u8()? {
            1 => fields.u32().map(|_| Item::Digest)?,
            2 => Item::Outcomes(fields.bytes()?),
            3 => Item::Row { key: fields.bytes()?, ts: fields.u64()?, value: fields.bytes()? },
            4 => Item::RangeMap(fields.bytes()?),
            5 => Item::LastTs(fields.u64()?),
            _ => return Err("a snapshot has an unknown item"),
        })
    })
}

impl Contents {
    /// Returns the rows of a range after all entries of a replica.
    pub(crate) fn of(replica: &Replica) -> Decoded<Self> {
        let (mut contents, mut outcomes) = (Self::default(), Outcomes::default());
        for part in replica.state_parts() {
            for item in items(part)? {
                match item {
                    Item::Digest => {}
                    Item::Outcomes(piece) => outcomes.restore(piece)?,
                    Item::Row { ts, .. } if ts > contents.last_ts => {
                        return Err("a row is newer than its snapshot");
                    }
                    Item::Row { key, ts, value } => contents.put(key, ts, value)?,
                    Item::RangeMap(_) => return Err("its snapshot has a range map"),
                    Item::LastTs(ts) => contents.last_ts = ts,
                }
            }
        }
        replica.commands().try_for_each(|command| contents.apply(command, &mut outcomes))?;
        Ok(contents)
    }

    fn apply(&mut self, command: &[u8], outcomes: &mut Outcomes) -> Decoded<()> {
        let mut fields = Fields(command);
        let next_ts = self.last_ts.checked_add(1).ok_or("its timestamps overflow")?;
        let ts = fields.u64()?.max(next_ts);
        let (session, sequence, settled_below) = (fields.u64()?, fields.u64()?, fields.u64()?);
        let (conditions, writes) = (fields.u16()?, fields.u16()?);
        let mut all_hold = true;
        for _ in 0..conditions {
            let found = self.rows.get(fields.bytes()?);
            all_hold &= match fields.u8()? {
                0 => found.is_none(),
                1 => Some(fields.bytes()?) == found.map(|found| &found.value[..]),
                2 => Some(fields.u64()?) == found.map(|found| found.ts),
                _ => return Err("a commit has an unknown condition"),
            };
        }
        let decoded = fields.rest(|fields| match (fields.bytes()?, fields.u8()?) {
            (key, 0) => Ok((key, None)),
            (key, 1) => Ok((key, Some(fields.bytes()?))),
            _ => Err("a commit has an unknown write"),
        })?;
        if decoded.len() != usize::from(writes) {
            return Err("a commit has the wrong number of writes");
        }
        // A failed condition is an outcome too: a later copy must not run when it holds.
        if !outcomes.admit(Attempt { session, sequence, settled_below }, ts) || !all_hold {
            return Ok(());
        }
        self.last_ts = ts;
        for (key, value) in decoded {
            match value {
                Some(value) => self.put(key, ts, value)?,
                None => drop(self.rows.remove(key)),
            }
        }
        Ok(())
    }

    fn put(&mut self, key: &[u8], ts: u64, value: &[u8]) -> Decoded<()> {
        if !(1..=MAX_KEY_BYTES).contains(&key.len()) || value.len() > MAX_VALUE_BYTES {
            return Err("a row exceeds the limits");
        }
        let value = Bytes::copy_from_slice(value);
        self.rows.insert(Bytes::copy_from_slice(key), Version { ts, value });
        Ok(())
    }
}
