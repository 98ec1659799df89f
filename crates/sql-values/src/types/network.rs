//! `inet` and `cidr`. A `cidr` is an `inet` without bits behind its mask.
//!
//! A value is kept as bytes that have its order: the family, the network, the length of the mask,
//! and then the whole address. So a network comes right before the addresses within it.

use std::{
    fmt,
    net::{Ipv4Addr, Ipv6Addr},
};

use bytes::{Buf, BufMut};

use super::{
    context::Context,
    data_type::Type,
    declaration::{
        Cast, Category,
        Coercion::{Assignment, Implicit},
        Declaration, Layout, invalid_binary, invalid_text, routines,
    },
    value::Value,
};
use crate::error::Result;

const NETWORK: Declaration = Declaration {
    category: Category::Network,
    layout: Layout { bytes: -1, alignment: 'i', storage: 'm' },
    parse_text,
    parse_binary,
    write_binary,
    ..Declaration::USUAL
};

pub(super) static INET: Declaration = Declaration {
    oid: 869,
    array_oid: 1041,
    name: "inet",
    sql_name: "inet",
    routines: routines![910 inet_in, 911 inet_out, 2496 inet_recv, 2497 inet_send],
    is_preferred: true,
    format_text: |value, _, _| Ok(Address::of(value).short_text().into()),
    casts: &[Cast::relabel(10181, Type::Cidr, Implicit)],
    ..NETWORK
};

pub(super) static CIDR: Declaration = Declaration {
    oid: 650,
    array_oid: 651,
    name: "cidr",
    sql_name: "cidr",
    routines: routines![1267 cidr_in, 1427 cidr_out, 2498 cidr_recv, 2499 cidr_send],
    format_text: |value, _, _| Ok(Address::of(value).to_string().into()),
    casts: &[Cast::new(10182, Type::Inet, Assignment, |value, _, _| {
        Ok(Address::of(value).network().into())
    })
    .by(1715, "cidr")],
    ..NETWORK
};

/// The families in the binary format.
const FAMILY_V4: u8 = 2;
const FAMILY_V6: u8 = 3;

/// An address of IPv4 or IPv6, with the length of its network's mask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Address {
    /// 32 or 128.
    pub(crate) width: u8,
    /// It has at most `width` bits.
    pub(crate) bits: u128,
    /// At most `width`.
    pub(crate) mask_length: u8,
}

impl Address {
    /// Returns the address that a value of one of the two types is.
    pub fn of(value: &Value) -> Self {
        let mut bytes = value.bytes();
        let (width, _network) = (bytes.get_u8(), bytes.get_u128());
        Self { width, mask_length: bytes.get_u8(), bits: bytes.get_u128() }
    }

    /// Returns the bits that an address of its family can have.
    pub(crate) fn all_bits(self) -> u128 {
        u128::MAX >> (128 - self.width)
    }

    /// Returns the bits behind its mask.
    pub(crate) fn host_bits(self) -> u128 {
        self.all_bits().checked_shr(self.mask_length.into()).unwrap_or(0)
    }

    pub(crate) fn network(self) -> Self {
        Self { bits: self.bits & !self.host_bits(), ..self }
    }

    pub(crate) fn host_text(self) -> String {
        match (self.width, Ipv6Addr::from(self.bits).segments()) {
            (32, _) => Ipv4Addr::from(self.bits as u32).to_string(),
            // The library has this form only for the addresses after `::ffff`.
            (_, [0, 0, 0, 0, 0, 0, (1..), _]) => format!("::{}", Ipv4Addr::from(self.bits as u32)),
            _ => Ipv6Addr::from(self.bits).to_string(),
        }
    }

    /// Leaves out the mask of a single host.
    pub(crate) fn short_text(self) -> String {
        if self.mask_length == self.width { self.host_text() } else { self.to_string() }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.host_text(), self.mask_length)
    }
}

impl From<Address> for Value {
    fn from(address: Address) -> Self {
        let mut bytes = vec![address.width];
        bytes.put_u128(address.network().bits);
        bytes.put_u8(address.mask_length);
        bytes.put_u128(address.bits);
        bytes.into()
    }
}

fn parse_text(text: &str, ty: Type, _: &dyn Context) -> Result<Value> {
    let address = parse_address(text, ty).ok_or_else(|| invalid_text(text, ty))?;
    if ty == Type::Cidr && address != address.network() {
        fail!(InvalidText, "invalid cidr value: \"{text}\" has bits set to right of mask");
    }
    Ok(address.into())
}

fn parse_number(digits: &str) -> Option<u8> {
    digits.parse().ok().filter(|_| !digits.starts_with('+'))
}

fn parse_address(text: &str, ty: Type) -> Option<Address> {
    let (host, mask_length) = match text.split_once('/') {
        Some((host, digits)) => (host, Some(parse_number(digits)?)),
        None => (text, None),
    };
    let address = if host.contains(':') {
        let bits = host.parse::<Ipv6Addr>().ok()?.into();
        Address { width: 128, bits, mask_length: mask_length.unwrap_or(128) }
    } else {
        parse_v4(host, mask_length, ty)?
    };
    (address.mask_length <= address.width).then_some(address)
}

/// The bytes at the end may be left out. An `inet` must still have those that its mask covers.
fn parse_v4(host: &str, mask_length: Option<u8>, ty: Type) -> Option<Address> {
    let written: Vec<_> = host.splitn(5, '.').map(parse_number).collect::<Option<_>>()?;
    let mut bytes = [0; 4];
    bytes.get_mut(..written.len())?.copy_from_slice(&written);
    let written_bits = 8 * written.len() as u8;
    let mask_length = match mask_length {
        Some(length) => length,
        None if ty == Type::Cidr => mask_length_of_class(bytes[0], written_bits),
        None => 32,
    };
    let address = Address { width: 32, bits: u32::from_be_bytes(bytes).into(), mask_length };
    (ty == Type::Cidr || mask_length / 8 * 8 <= written_bits).then_some(address)
}

/// Returns the mask of the historical class of a network, or the longer one of its written bytes.
fn mask_length_of_class(first_byte: u8, written_bits: u8) -> u8 {
    match first_byte {
        224 if written_bits == 8 => 4,
        0..128 | 224..240 => written_bits,
        128..192 => written_bits.max(16),
        192..224 => written_bits.max(24),
        240.. => 32,
    }
}

/// The family, the mask, a flag for `cidr` and the number of bytes come before those bytes.
fn parse_binary(bytes: &mut &[u8], ty: Type, _: &dyn Context) -> Result<Value> {
    let [family, mask_length, _is_cidr, length] = bytes.try_get_u32()?.to_be_bytes();
    let address = match (family, length) {
        (FAMILY_V4, 4) => Address { width: 32, bits: bytes.try_get_u32()?.into(), mask_length },
        (FAMILY_V6, 16) => Address { width: 128, bits: bytes.try_get_u128()?, mask_length },
        _ => return Err(invalid_binary(ty)),
    };
    if mask_length > address.width || ty == Type::Cidr && address != address.network() {
        return Err(invalid_binary(ty));
    }
    Ok(address.into())
}

fn write_binary(value: &Value, ty: Type, out: &mut Vec<u8>) {
    let Address { width, bits, mask_length } = Address::of(value);
    let (family, length) = (if width == 32 { FAMILY_V4 } else { FAMILY_V6 }, width / 8);
    out.extend([family, mask_length, (ty == Type::Cidr).into(), length]);
    out.extend_from_slice(&bits.to_be_bytes()[16 - usize::from(length)..]);
}
