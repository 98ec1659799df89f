//! A node without data asks its peers for the shape of the cluster.
//!
//! The problem: a configuration may omit keys of the shape, and their defaults may differ between
//! the program that created the cluster and this one. The version at which the cluster began is in
//! no configuration. So the recorded shape counts: that in this node's logs, else that of a peer.
//!
//! A founder that no peer answers creates the cluster. It waits while peers refuse it, and a
//! node that joins waits for an answer. A configuration that contradicts the peers ends the start,
//! before the logs record it.

use std::{
    thread,
    time::{Duration, Instant},
};

use palisade_map::{Shape, ShapeChanged};
use palisade_wire::{
    AccessKey, ClusterVersion, FrameKind, Initiator, Offer, PeerAddress, PeerHello, ShardId,
    Welcome, decode_exact,
};

use super::{blocking::BlockingPeer, handshake::nonce, refusals::ConnectionError};
use crate::{Config, NodeConfig, tls::NodeTls};

/// Pause between two questions to the same peer.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Interval between two log lines of a node that waits.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The answer of a peer: its shape, or `None` from a program of version 19, which sends none.
type Answer = Result<Option<Shape>, ConnectionError>;

/// Returns the shape of the cluster for a node whose logs have recorded none. Calls `check_stop`
/// while it waits.
pub(crate) fn discover(
    config: &Config,
    key: Option<AccessKey>,
    tls: Option<&NodeTls>,
    mut check_stop: impl FnMut(),
) -> Result<Shape, ShapeChanged> {
    let mut report_due = Instant::now();
    loop {
        let answers = ask_all(config, key, tls);
        if let Some(shape) = choose(config, &answers) {
            return check_agreement(config, &shape, &answers).map(|()| shape);
        }
        if Instant::now() >= report_due {
            report_due = Instant::now() + REPORT_INTERVAL;
            let failure = |(peer, answer): &(&NodeConfig, Answer)| {
                Some(format!("{}: {}", peer.node, answer.as_ref().err()?))
            };
            let failures = answers.iter().filter_map(failure).collect::<Vec<_>>().join("; ");
            tracing::warn!("this node has no data yet, and waits for a peer: {failures}");
        }
        check_stop();
        thread::sleep(RETRY_PAUSE);
    }
}

/// Returns the shape that follows from the answers of all peers, or `None` to ask them again.
fn choose(config: &Config, answers: &[(&NodeConfig, Answer)]) -> Option<Shape> {
    let answered = || answers.iter().filter_map(|(_, answer)| answer.as_ref().ok());
    let has_old_peer = answered().any(Option::is_none);
    // Beside an old program, a later first version is that of a node which is mistaken itself.
    let is_credible =
        |shape: &&Shape| !has_old_peer || shape.first_version == ClusterVersion::OLDEST;
    let sent = answered().flatten().filter(is_credible).min_by_key(|shape| shape.first_version);
    if sent.is_some() {
        return Some(config.shape(sent));
    }
    if has_old_peer {
        if config.ranges_per_mode.is_none() || config.mode.is_none() {
            tracing::warn!(
                "the peers run a program of version 19, which can't send `ranges_per_mode` and \
                 `mode`: omitted keys get the defaults of that program"
            );
        }
        return Some(config.shape_of_oldest_program());
    }
    // A founder needs more than half of the others. Those that refuse it may have a cluster.
    let founders = || answers.iter().filter(|(peer, _)| !peer.joined);
    let refusing =
        founders().filter(|(_, it)| it.as_ref().is_err_and(ConnectionError::is_refusal)).count();
    let is_refused = refusing > 0 && 2 * refusing >= founders().count();
    (!config.own().joined && !is_refused).then(|| config.shape(None))
}

/// Fails if the peers that would have to admit this node have another shape.
fn check_agreement(
    config: &Config,
    shape: &Shape,
    answers: &[(&NodeConfig, Answer)],
) -> Result<(), ShapeChanged> {
    // A program of version 19 sends no shape, but it has neither of these keys.
    let of_old_peer = Shape { split_keys: Vec::new(), replicas: None, ..shape.clone() };
    let joins = config.own().joined;
    let peers = || answers.iter().filter(|(peer, _)| joins || !peer.joined);
    let sent = || peers().filter_map(|(_, answer)| answer.as_ref().ok());
    let differences: Vec<_> = sent()
        .filter_map(|theirs| shape.check_unchanged(theirs.as_ref().unwrap_or(&of_old_peer)).err())
        .collect();
    // A founder needs more than half of the others, including those yet to start.
    let voters = if joins { sent().count() } else { peers().count() };
    let is_outvoted = 2 * differences.len() >= voters;
    differences.into_iter().next().filter(|_| is_outvoted).map_or(Ok(()), Err)
}

/// Asks all peers at once.
fn ask_all<'a>(
    config: &'a Config,
    key: Option<AccessKey>,
    tls: Option<&NodeTls>,
) -> Vec<(&'a NodeConfig, Answer)> {
    thread::scope(|scope| {
        let others = config.nodes.iter().filter(|other| other.node != config.node);
        let asking = others.map(|other| scope.spawn(move || (other, ask(config, key, tls, other))));
        let asking: Vec<_> = asking.collect();
        asking.into_iter().map(|thread| thread.join().expect("a panic ends the process")).collect()
    })
}

fn ask(
    config: &Config,
    key: Option<AccessKey>,
    tls: Option<&NodeTls>,
    other: &NodeConfig,
) -> Answer {
    let to = PeerAddress { node: other.node, shard: ShardId(0) };
    let mut peer = BlockingPeer::open(&other.location().peer_address(to.shard), tls)?;
    let hello = PeerHello {
        cluster_id: config.cluster_id,
        from: PeerAddress { node: config.node, ..to },
        to,
        key: key.as_ref().map(AccessKey::id),
        nonce: nonce(Offer { asks_shape: true, ..Offer::NEWEST })?,
    };
    peer.send(FrameKind::PeerHello, &hello)?;
    let welcome = decode_exact::<Welcome>(peer.receive(FrameKind::Welcome)?.payload)?;
    let proof = Initiator::new(key, &hello).bound_to(peer.binding()?).check(&welcome)?;
    if Offer::of(&welcome.nonce).version == ClusterVersion::OLDEST {
        return Ok(None);
    }
    peer.decoder.end_handshake();
    proof.map_or(Ok(()), |proof| peer.send(FrameKind::Proof, &proof))?;
    Ok(Some(Shape::from_bytes(&peer.receive(FrameKind::Shape)?.payload)?))
}

#[cfg(test)]
mod tests {
    use palisade_tls::TlsError;
    use palisade_wire::Refusal;

    use super::*;

    const OLD: ClusterVersion = ClusterVersion::OLDEST;
    const NEW: ClusterVersion = ClusterVersion::NEWEST;

    /// Returns the configuration of the last of three nodes, without the keys of the shape.
    fn config(joined: bool) -> Config {
        let node = |node| {
            let joined = joined && node == 2;
            let address = "host = '::1', client_port = 1, peer_port = 2";
            format!("{{ node = {node}, {address}, joined = {joined} }}")
        };
        let nodes = [0, 1, 2].map(node).join(", ");
        let text =
            format!("cluster_id = 1\nnode = 2\ndata_dir = ''\nshards = 1\nnodes = [{nodes}]");
        toml::from_str(&text).unwrap()
    }

    /// Returns `ranges_per_mode` and the first version that follow from the answers of both peers.
    fn chosen(joined: bool, answers: [Answer; 2]) -> Option<(u16, ClusterVersion)> {
        let config = config(joined);
        let shape = choose(&config, &config.nodes.iter().zip(answers).collect::<Vec<_>>())?;
        Some((shape.bootstrap.ranges_per_mode, shape.first_version))
    }

    fn sent(ranges_per_mode: u16, first_version: ClusterVersion) -> Answer {
        let config = Config { ranges_per_mode: Some(ranges_per_mode), ..config(false) };
        Ok(Some(Shape { first_version, ..config.shape(None) }))
    }

    fn absent() -> Answer {
        Err(ConnectionError::Closed)
    }

    #[test]
    fn shape_that_a_peer_sends_counts_before_any_default() {
        assert_eq!(chosen(true, [Ok(None), sent(2, OLD)]), Some((2, OLD)));
        assert_eq!(chosen(false, [absent(), sent(2, NEW)]), Some((2, NEW)));
        assert_eq!(chosen(false, [sent(3, NEW), sent(2, OLD)]), Some((2, OLD)));
        assert_eq!(chosen(true, [Ok(None), sent(2, NEW)]), Some((6, OLD)));
    }

    #[test]
    fn only_a_founder_that_is_not_refused_creates_a_cluster() {
        assert_eq!(chosen(false, [absent(), absent()]), Some((0, NEW)));
        assert_eq!(chosen(false, [absent(), Err(Refusal::UnknownKey.into())]), None);
        assert_eq!(chosen(false, [absent(), Err(TlsError::NoTls.into())]), None);
        assert_eq!(chosen(true, [absent(), absent()]), None);
    }

    /// Returns the key for which a start is refused.
    fn refused_key(config: &Config, answers: Vec<Answer>) -> Option<&'static str> {
        let answers: Vec<_> = answers.into_iter().map(|it| (&config.nodes[0], it)).collect();
        let shape = choose(config, &answers).unwrap();
        check_agreement(config, &shape, &answers).err().map(|error| error.setting)
    }

    #[test]
    fn key_that_contradicts_the_peers_is_refused() {
        for joined in [false, true] {
            let with_ranges = |count| Config { ranges_per_mode: Some(count), ..config(joined) };
            let peer = |ranges| Ok(Some(with_ranges(ranges).shape(None)));
            let with = |replicas| Config { replicas, ..config(joined) };
            for (replicas, key) in [(None, None), (Some(3), None), (Some(1), Some("replicas"))] {
                assert_eq!(refused_key(&with(replicas), vec![peer(2), absent()]), key);
            }
            assert_eq!(refused_key(&with(None), vec![Ok(None)]), None);
            assert_eq!(refused_key(&with(Some(3)), vec![Ok(None)]), Some("replicas"));

            let four = with_ranges(4);
            assert_eq!(refused_key(&four, vec![peer(2), peer(4), peer(4)]), None);
            let by_one_of_three = refused_key(&four, vec![peer(2), absent(), absent()]);
            assert_eq!(by_one_of_three, joined.then_some("ranges_per_mode"));
        }
    }
}
