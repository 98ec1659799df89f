//! Keys and values of the standard library's types that are stored as simpler keys.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    time::{Duration, SystemTime},
};

use palisade_client::Bytes;

use super::{
    encoding::{Key, KeyFor, decode_whole},
    value::Value,
};

const NANOS_PER_SECOND: u32 = 1_000_000_000;

/// Stores a type as another key type. `$to` must preserve the order.
macro_rules! stored_as {
    ($type:ty, $stored:ty, $to:expr, $from:expr) => {
        impl Key for $type {
            fn decode(bytes: &mut &[u8]) -> Option<Self> {
                <$stored>::decode(bytes).and_then($from)
            }

            fn key_text(&self) -> Option<String> {
                Some(format!("{self:?}"))
            }
        }

        impl KeyFor<$type> for $type {
            fn encode(&self, bytes: &mut Vec<u8>) {
                KeyFor::<$stored>::encode(&$to(*self), bytes);
            }
        }

        impl Value for $type {
            fn to_bytes(&self) -> Bytes {
                let mut bytes = Vec::new();
                self.encode(&mut bytes);
                bytes.into()
            }

            fn from_bytes(bytes: Bytes) -> Option<Self> {
                decode_whole(&bytes)
            }
        }
    };
}

stored_as!(char, u32, u32::from, char::from_u32);
stored_as!(Ipv4Addr, u32, u32::from, |bits| Some(bits.into()));
stored_as!(Ipv6Addr, u128, u128::from, |bits| Some(bits.into()));
stored_as!(IpAddr, (bool, u128), address_parts, address_of);
stored_as!(Duration, (u64, u32), duration_parts, duration_of);
stored_as!(SystemTime, i128, unix_ns, time_of);

fn address_parts(address: IpAddr) -> (bool, u128) {
    match address {
        IpAddr::V4(address) => (false, address.to_bits().into()),
        IpAddr::V6(address) => (true, address.to_bits()),
    }
}

fn address_of((is_v6, bits): (bool, u128)) -> Option<IpAddr> {
    Some(if is_v6 { IpAddr::V6(bits.into()) } else { IpAddr::V4(u32::try_from(bits).ok()?.into()) })
}

fn duration_parts(duration: Duration) -> (u64, u32) {
    (duration.as_secs(), duration.subsec_nanos())
}

fn duration_of((seconds, nanos): (u64, u32)) -> Option<Duration> {
    (nanos < NANOS_PER_SECOND).then(|| Duration::new(seconds, nanos))
}

fn unix_ns(time: SystemTime) -> i128 {
    // A duration has fewer than 2^94 nanoseconds.
    match time.duration_since(SystemTime::UNIX_EPOCH) {
        Ok(after) => after.as_nanos().cast_signed(),
        Err(before) => -before.duration().as_nanos().cast_signed(),
    }
}

fn time_of(unix_ns: i128) -> Option<SystemTime> {
    let distance_ns = Some(unix_ns.unsigned_abs()).filter(|ns| *ns <= Duration::MAX.as_nanos())?;
    let distance = Duration::from_nanos_u128(distance_ns);
    if unix_ns < 0 {
        SystemTime::UNIX_EPOCH.checked_sub(distance)
    } else {
        SystemTime::UNIX_EPOCH.checked_add(distance)
    }
}
