//! The functions of network addresses.

use super::declaration::Function;
use crate::{
    error::{Error, Result},
    functions,
    types::Address,
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        927 network_sub(a: Inet, b: Inet) -> Bool, operator(931, "<<")
            => contains(b, a) && a.mask_length > b.mask_length;
        928 network_subeq(a: Inet, b: Inet) -> Bool, operator(932, "<<=") => contains(b, a);
        929 network_sup(a: Inet, b: Inet) -> Bool, operator(933, ">>")
            => contains(a, b) && a.mask_length < b.mask_length;
        930 network_supeq(a: Inet, b: Inet) -> Bool, operator(934, ">>=") => contains(a, b);
        3551 network_overlap(a: Inet, b: Inet) -> Bool, operator(3552, "&&")
            => contains(a, b) || contains(b, a);

        2627 inetnot(address: Inet) -> Inet, operator(2634, "~")
            => Address { bits: address.bits ^ address.all_bits(), ..address };
        2628 inetand(a: Inet, b: Inet) -> Inet, operator(2635, "&")
            => combined(a, b, a.bits & b.bits)?;
        2629 inetor(a: Inet, b: Inet) -> Inet, operator(2636, "|")
            => combined(a, b, a.bits | b.bits)?;
        2630 inetpl(address: Inet, offset: Int8) -> Inet, operator(2637, "+")
            => moved(address, offset.into())?;
        2631 int8pl_inet(offset: Int8, address: Inet) -> Inet, operator(2638, "+")
            => moved(address, offset.into())?;
        2632 inetmi_int8(address: Inet, offset: Int8) -> Inet, operator(2639, "-")
            => moved(address, -i128::from(offset))?;
        2633 inetmi(a: Inet, b: Inet) -> Int8, operator(2640, "-") => distance(a, b)?;

        699 host(address: Inet) -> Text => address.host_text();
        598 abbrev(address: Inet) -> Text => address.short_text();
        599 abbrev(network: Cidr) -> Text => abbreviated(network);
        711 family(address: Inet) -> Int4 => if address.width == 32 { 4 } else { 6 };
        697 masklen(address: Inet) -> Int4 => i32::from(address.mask_length);
        683 network(address: Inet) -> Cidr => address.network();
        698 broadcast(address: Inet) -> Inet
            => Address { bits: address.bits | address.host_bits(), ..address };
        696 netmask(address: Inet) -> Inet
            => host_with(address.all_bits() ^ address.host_bits(), address);
        1362 hostmask(address: Inet) -> Inet => host_with(address.host_bits(), address);
        605 set_masklen(address: Inet, length: Int4) -> Inet => with_mask(address, length)?;
        635 set_masklen(network: Cidr, length: Int4) -> Cidr
            => with_mask(network, length)?.network();
        4071 inet_same_family(a: Inet, b: Inet) -> Bool => a.width == b.width;
        4063 inet_merge(a: Inet, b: Inet) -> Cidr => common_network(a, b)?;
    }
};

/// Returns true if the network of one address has all of the other's network.
fn contains(outer: Address, inner: Address) -> bool {
    outer.width == inner.width
        && outer.mask_length <= inner.mask_length
        && (outer.bits ^ inner.bits) <= outer.host_bits()
}

fn check_family(a: Address, b: Address) -> Result<()> {
    if a.width != b.width {
        fail!(InvalidParameter, "cannot combine addresses from different families");
    }
    Ok(())
}

fn out_of_range() -> Error {
    error!(OutOfRange, "result is out of range")
}

fn combined(a: Address, b: Address, bits: u128) -> Result<Address> {
    check_family(a, b)?;
    Ok(Address { bits, mask_length: a.mask_length.max(b.mask_length), ..a })
}

fn moved(address: Address, offset: i128) -> Result<Address> {
    let bits = address.bits.checked_add_signed(offset).filter(|bits| *bits <= address.all_bits());
    Ok(Address { bits: bits.ok_or_else(out_of_range)?, ..address })
}

fn distance(a: Address, b: Address) -> Result<i64> {
    check_family(a, b)?;
    // As in PostgreSQL, the addresses of IPv6 wrap around.
    (a.bits.wrapping_sub(b.bits) as i128).try_into().map_err(|_| out_of_range())
}

/// Returns a single host in the family of another address.
fn host_with(bits: u128, Address { width, .. }: Address) -> Address {
    Address { width, bits, mask_length: width }
}

/// The length -1 stands for that of a single host.
fn with_mask(address: Address, length: i64) -> Result<Address> {
    let mask_length = match u8::try_from(length) {
        _ if length == -1 => address.width,
        Ok(length) if length <= address.width => length,
        _ => fail!(InvalidParameter, "invalid mask length: {length}"),
    };
    Ok(Address { mask_length, ..address })
}

fn common_network(a: Address, b: Address) -> Result<Address> {
    check_family(a, b)?;
    let equal_bits = (a.bits ^ b.bits).leading_zeros() as u8 - (128 - a.width);
    Ok(Address { mask_length: equal_bits.min(a.mask_length).min(b.mask_length), ..a }.network())
}

/// Leaves out the parts behind the mask, as in `10.1/16` and `2001:db8/32`.
fn abbreviated(network: Address) -> String {
    let (host, length) = (network.host_text(), network.mask_length);
    if network.width == 32 {
        let parts: Vec<_> = host.split('.').take(length.div_ceil(8).max(1).into()).collect();
        return format!("{}/{length}", parts.join("."));
    }
    let words = usize::from(length.div_ceil(16).max(2));
    match host.strip_suffix("::") {
        Some(written) if written.split(':').count() == words => format!("{written}/{length}"),
        _ => network.to_string(),
    }
}
