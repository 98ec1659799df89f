//! The functions about PostgreSQL's internals: binary formats, hashes, and log positions.

use std::borrow::Cow;

use bigdecimal::{BigDecimal, ToPrimitive};
use bytes::Buf;

use super::{call::Call, declaration::Function};
use crate::{
    decimal::{self, Numeric},
    error::Result,
    functions,
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        2437 boolsend(value: Bool) -> Bytea => binary(call);
        2405 int2send(value: Int2) -> Bytea => binary(call);
        2407 int4send(value: Int4) -> Bytea => binary(call);
        2409 int8send(value: Int8) -> Bytea => binary(call);
        2425 float4send(value: Float4) -> Bytea => binary(call);
        2427 float8send(value: Float8) -> Bytea => binary(call);
        2461 numeric_send(value: Numeric) -> Bytea => binary(call);
        2962 uuid_send(value: Uuid) -> Bytea => binary(call);
        2469 date_send(value: Date) -> Bytea => binary(call);
        2471 time_send(value: Time) -> Bytea => binary(call);
        2475 timestamp_send(value: Timestamp) -> Bytea => binary(call);
        2477 timestamptz_send(value: Timestamptz) -> Bytea => binary(call);
        2479 interval_send(value: Interval) -> Bytea => binary(call);

        // Programs derive the keys of advisory locks from these.
        400 hashtext(text: Text) -> Int4 => hash(text.as_bytes(), 0) as i32;
        448 hashtextextended(text: Text, seed: Int8) -> Int8
            => hash(text.as_bytes(), seed as u64) as i64;

        3165 pg_wal_lsn_diff(a: Lsn, b: Lsn) -> Numeric => log_distance(call);
        3237 pg_lsn_mi(a: Lsn, b: Lsn) -> Numeric, operator(3228, "-") => log_distance(call);
        5022 pg_lsn_pli(start: Lsn, bytes: Numeric) -> Lsn, operator(5025, "+")
            => log_position(offset_of(call, 0) + finite(bytes)?)?;
        5023 numeric_pl_pg_lsn(bytes: Numeric, start: Lsn) -> Lsn, operator(5026, "+")
            => log_position(offset_of(call, 1) + finite(bytes)?)?;
        5024 pg_lsn_mii(start: Lsn, bytes: Numeric) -> Lsn, operator(5027, "-")
            => log_position(offset_of(call, 0) - finite(bytes)?)?;
        6103 pg_lsn(bytes: Numeric) -> Lsn => log_position(finite(bytes)?)?;

        68 xideq(a: Xid, b: Xid) -> Bool, operator(352, "=") => a == b;
        3308 xidneq(a: Xid, b: Xid) -> Bool, operator(3315, "<>") => a != b;
    }
    Stable Strict {
        2403 record_send(value: Record) -> Bytea => binary(call);
    }
};

/// Returns the bytes of the log before the position that an argument names.
fn offset_of(call: &Call<'_>, argument: usize) -> BigDecimal {
    call.arguments[argument].bytes().get_u64().into()
}

fn log_distance(call: &Call<'_>) -> BigDecimal {
    offset_of(call, 0) - offset_of(call, 1)
}

fn finite(bytes: Numeric<'_>) -> Result<BigDecimal> {
    bytes
        .finite()
        .map(Cow::into_owned)
        .ok_or_else(|| error!(NotSupported, "cannot convert NaN or infinity to pg_lsn"))
}

fn log_position(bytes: BigDecimal) -> Result<Vec<u8>> {
    match decimal::round(bytes, 0)?.to_u64() {
        Some(offset) => Ok(offset.to_be_bytes().into()),
        None => fail!(InvalidParameter, "pg_lsn out of range"),
    }
}

fn binary(call: &Call<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    call.types[0].write_binary(&call.arguments[0], &mut bytes);
    bytes
}

/// The three words of Bob Jenkins's hash lookup3.
struct State([u32; 3]);

impl State {
    fn add(&mut self, words: [u32; 3]) {
        for (own, word) in self.0.iter_mut().zip(words) {
            *own = own.wrapping_add(word);
        }
    }

    fn mix(&mut self) {
        for (step, rotation) in [4, 6, 8, 16, 19, 4].into_iter().enumerate() {
            let [own, next, previous] = [step, step + 1, step + 2].map(|position| position % 3);
            let words = &mut self.0;
            words[own] =
                words[own].wrapping_sub(words[previous]) ^ words[previous].rotate_left(rotation);
            words[previous] = words[previous].wrapping_add(words[next]);
        }
    }

    fn finish(mut self) -> u64 {
        for (step, rotation) in [14, 11, 25, 16, 4, 14, 24].into_iter().enumerate() {
            let (own, previous) = ((step + 2) % 3, self.0[(step + 1) % 3]);
            self.0[own] = (self.0[own] ^ previous).wrapping_sub(previous.rotate_left(rotation));
        }
        u64::from(self.0[1]) << 32 | u64::from(self.0[2])
    }
}

fn words_of(block: &[u8; 12]) -> [u32; 3] {
    let (words, _) = block.as_chunks();
    [0, 1, 2].map(|position| u32::from_le_bytes(words[position]))
}

/// Returns the hash that PostgreSQL computes on a little-endian machine.
fn hash(bytes: &[u8], seed: u64) -> u64 {
    const INITIAL: u32 = 0x9e37_79b9 + 3_923_095;
    let mut state = State([INITIAL.wrapping_add(bytes.len() as u32); 3]);
    if seed != 0 {
        state.add([(seed >> 32) as u32, seed as u32, 0]);
        state.mix();
    }
    let (blocks, rest) = bytes.as_chunks();
    for block in blocks {
        state.add(words_of(block));
        state.mix();
    }
    let mut padded = [0; 12];
    padded[..rest.len()].copy_from_slice(rest);
    let [a, b, c] = words_of(&padded);
    state.add([a, b, c << 8]);
    state.finish()
}
