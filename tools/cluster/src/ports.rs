//! Free ports on the loopback address.

use std::{
    collections::BTreeSet,
    mem::ManuallyDrop,
    net::{Ipv4Addr, TcpListener},
    ops::Range,
    os::{
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixDatagram},
    },
};

use crate::error::ClusterError;

/// Ports below the range from which the kernel takes ports for outgoing connections.
const CANDIDATES: Range<u16> = 10_000..30_000;

/// Ports that are reserved together.
const BLOCK_PORTS: u16 = 16;

/// Returns the first of `ports` free ports on the loopback address, or `None` if 1,000 random tries
/// find none.
///
/// No other call returns these ports until this process ends, in any process. So a node finds its
/// ports free when it starts again. Other programs may still take them.
pub fn free_ports(ports: u16) -> Option<u16> {
    free_ports_at(&[0], ports)
}

/// Returns a port, like [`free_ports`], above which `ports` are free at each of the `distances`.
pub fn free_ports_at(distances: &[u16], ports: u16) -> Option<u16> {
    ManuallyDrop::new(ReservedPorts::default()).reserve_at(distances, ports)
}

/// Like [`free_ports`], but releases its ports when it is dropped.
#[derive(Debug, Default)]
pub(crate) struct ReservedPorts(Vec<UnixDatagram>);

impl ReservedPorts {
    pub(crate) fn reserve(&mut self, ports: u16) -> Result<u16, ClusterError> {
        self.reserve_at(&[0], ports).ok_or(ClusterError::NoPorts)
    }

    fn reserve_at(&mut self, distances: &[u16], ports: u16) -> Option<u16> {
        let blocks = CANDIDATES.start / BLOCK_PORTS..CANDIDATES.end / BLOCK_PORTS;
        (0..1_000).find_map(|_| {
            let first = fastrand::u16(blocks.clone()) * BLOCK_PORTS;
            let wanted = distances.iter().flat_map(|it| first + it..first + it + ports);
            let needed: BTreeSet<_> =
                wanted.clone().map(|port| port - port % BLOCK_PORTS).collect();
            let locks: Option<Vec<_>> = needed.into_iter().map(lock).collect();
            let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
            let locks = locks.filter(|_| wanted.into_iter().all(is_free))?;
            self.0.extend(locks);
            Some(first)
        })
    }
}

/// Locks the block that begins with a port. An abstract socket has one owner, and leaves no file.
fn lock(first: u16) -> Option<UnixDatagram> {
    let name = SocketAddr::from_abstract_name(format!("palisade-ports-{first}")).ok()?;
    UnixDatagram::bind_addr(&name).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Without the locks, 200 random blocks of 1,250 would repeat one almost certainly.
    #[test]
    fn ports_are_returned_once_although_none_is_in_use() {
        let firsts: BTreeSet<_> = (0..200).map(|_| free_ports(6).unwrap()).collect();
        assert_eq!(firsts.len(), 200);
    }
}
