//! The messages between the clocks of two nodes. Any of them may be lost, late or duplicated.

use bytes::BytesMut;
use palisade_clock::Interval;
use palisade_wire::{ClusterVersion, Encode, NodeId, WireError, decode_cold};
use serde::{Deserialize, Serialize};

use crate::{
    era::{Era, TimeKind},
    estimate::Bounds,
    limits::CONFIRMATION_NS,
};

/// A question for the time, or its answer. Both carry the state of the sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeMessage {
    pub(crate) is_answer: bool,
    /// The start of the node that has asked.
    pub(crate) nonce: u64,
    /// When it asked, on its own oscillator.
    pub(crate) asked_ns: u64,
    pub(crate) report: Report,
}

/// The state of a node's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) era: Era,
    /// True if `era` is durable, so that the node never returns to an earlier one.
    pub(crate) is_recorded: bool,
    /// See `TimeRecord::basis`.
    pub(crate) basis: Era,
    /// The time of `era`. `None` if the node does not know it, or doubts it.
    pub(crate) time: Option<Offered>,
    /// From version 21 on. It follows the other fields, unless it has its default.
    #[serde(skip)]
    pub(crate) relayed: Relayed,
    /// The term of range 0, if the node is the timekeeper.
    pub(crate) keeper_term: Option<u64>,
    /// The peer whose answer has lately contradicted the node's estimate. A timekeeper that most
    /// peers contradict names itself.
    pub(crate) contradicted_by: Option<NodeId>,
    pub(crate) wanted: TimeKind,
    /// The node's wall clock, and the error bound that its source of UTC states.
    pub(crate) wall_us: u64,
    pub(crate) wall_bound_us: u64,
    /// The node can serve only by a time from this one on.
    pub(crate) floor_us: u64,
    /// True if the floor also covers the timestamps that earlier starts have handed out.
    pub(crate) is_floor_complete: bool,
    /// The highest ceiling that the node has heard of, and the highest one on its disk.
    pub(crate) ceiling_us: u64,
    pub(crate) recorded_ceiling_us: u64,
}

/// The part of a report by which a node serves that reaches range 0 only over its peers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Relayed {
    /// For how long the offered time remains confirmed.
    pub(crate) confirmed_for_ns: u64,
    /// A ceiling that a majority of the voters has recorded.
    pub(crate) safe_ceiling_us: u64,
}

/// The time of an era that has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Offered {
    Cluster(Bounds),
    Utc,
}

impl TimeMessage {
    /// Decodes a message.
    ///
    /// # Errors
    ///
    /// [`WireError`] if the bytes are no message that a correct node sends. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        let (mut message, rest) = postcard::take_from_bytes::<Self>(bytes)?;
        if !rest.is_empty() {
            message.report.relayed = decode_cold(rest)?;
        }
        let Report { era, time, wall_us, wall_bound_us, floor_us, ceiling_us, .. } = message.report;
        let max_us = Interval::UNKNOWN.latest_us;
        let is_time_valid = time.is_none_or(|time| match time {
            Offered::Cluster(Bounds { earliest_ns, latest_ns }) => {
                era.kind == TimeKind::Cluster && (earliest_ns..max_us * 1_000).contains(&latest_ns)
            }
            Offered::Utc => era.kind == TimeKind::Utc,
        });
        let Relayed { confirmed_for_ns, safe_ceiling_us } = message.report.relayed;
        let times_us = [wall_us, wall_bound_us, floor_us, ceiling_us, safe_ceiling_us];
        if !is_time_valid
            || times_us.iter().any(|time_us| *time_us > max_us)
            || confirmed_for_ns > CONFIRMATION_NS
        {
            return Err(WireError::Invalid("a clock reports an impossible time"));
        }
        Ok(message)
    }

    /// Returns the message as a connection of a version carries it.
    pub fn restricted_to(mut self, connection: ClusterVersion) -> Self {
        if connection < ClusterVersion::CONFIRMED_TIME {
            self.report.relayed = Relayed::default();
        }
        self
    }
}

impl Encode for TimeMessage {
    fn encode(&self, out: &mut BytesMut) {
        postcard::to_extend(self, out).expect("a message always encodes");
        if self.report.relayed != Relayed::default() {
            postcard::to_extend(&self.report.relayed, out).expect("a message always encodes");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn blank() -> TimeMessage {
        (1..64).find_map(|len| TimeMessage::from_bytes(&[0; 64][..len]).ok()).unwrap()
    }

    fn encoded(message: TimeMessage) -> BytesMut {
        let mut bytes = BytesMut::new();
        message.encode(&mut bytes);
        bytes
    }

    #[test]
    fn impossible_times_are_refused() {
        let blank = blank();
        let decodes =
            |report| TimeMessage::from_bytes(&encoded(TimeMessage { report, ..blank })).is_ok();
        let offers = |earliest_ns, latest_ns| Report {
            time: Some(Offered::Cluster(Bounds { earliest_ns, latest_ns })),
            ..blank.report
        };
        assert!(decodes(offers(5, 5)));
        assert!(!decodes(offers(6, 5)) && !decodes(offers(5, u64::MAX)));
        assert!(!decodes(Report { time: Some(Offered::Utc), ..blank.report }));
        assert!(!decodes(Report { ceiling_us: u64::MAX, ..blank.report }));
        let relayed = Relayed { confirmed_for_ns: CONFIRMATION_NS + 1, safe_ceiling_us: 0 };
        assert!(!decodes(Report { relayed, ..blank.report }));
    }

    #[test]
    fn only_connections_from_version_21_on_carry_the_confirmation() {
        let relayed = Relayed { confirmed_for_ns: 7, safe_ceiling_us: 8 };
        let report = Report { relayed, ..blank().report };
        let message = TimeMessage { report, ..blank() };
        assert_eq!(TimeMessage::from_bytes(&encoded(message)), Ok(message));
        let released = encoded(message.restricted_to(ClusterVersion::RECORDED_VERSIONS));
        assert_eq!(decode_cold(&released), Ok(blank()));
    }
}
