//! Finds the key that halves the requests of a range, from a sample of them.
//!
//! A key counts only if it divides both the earlier and the later half of the sample. So keys that
//! ascend or descend have none: a split would leave all later requests on one side.
//!
//! ```text
//! earlier half    later half      pattern
//! a x c y         b z a x         Divisible("x")
//! a1 b1 a2 b2     a3 b3 a4 b4     Divisible("b")
//! a1 a2 a3 a4     a5 a6 a7 a8     Ascending("a8")
//! k a k k         k z k b         Hot("k")
//! ```

use serde::{Deserialize, Serialize};

/// Fewer requests show no pattern.
const MIN_REQUESTS: usize = 32;

/// Limit on the key of an automatic split, in bytes.
const MAX_SPLIT_KEY_BYTES: usize = 128;

/// The borders of a sample divide it into so many parts at most.
const BORDER_STEPS: usize = 32;

/// How the requests of a range spread over its keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyPattern {
    /// There are too few requests, or no key divides them.
    #[default]
    Unknown,
    /// A quarter of the requests or more lie on each side of this key, and at most a fifth on both.
    Divisible(Vec<u8>),
    /// Later requests have higher keys. This key lies just below those of the last request.
    Ascending(Vec<u8>),
    /// Half of the requests or more have only this key.
    Hot(Vec<u8>),
}

/// A key at which a range may split for its load.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Border {
    /// The key.
    pub key: Vec<u8>,
    /// The requests that begin below it, in percent.
    pub percent_below: u8,
}

impl Border {
    /// Returns true if a sample can have these borders.
    pub(super) fn are_valid(borders: &[Self]) -> bool {
        borders.len() < BORDER_STEPS && borders.is_sorted_by(|one, next| one.key < next.key)
    }
}

/// The lowest and the highest key of some requests, in the order of their arrival.
///
/// ```
/// use palisade_control::{KeyPattern, RequestSample};
///
/// let mut sample = RequestSample::default();
/// for key in [b"ann", b"bob", b"eve", b"joe"].repeat(10) {
///     sample.push(key, key);
/// }
/// assert_eq!(sample.pattern(), KeyPattern::Divisible(b"e".to_vec()));
/// ```
#[derive(Debug, Default)]
pub struct RequestSample {
    spans: Vec<(Vec<u8>, Vec<u8>)>,
    /// How many of them are reads of transactions.
    locked_reads: usize,
    /// The positions of the commits among them.
    commits: Vec<usize>,
}

impl RequestSample {
    /// The number of requests that a sample should have. It holds twice as many at most.
    pub const REQUESTS: usize = 128;

    /// Adds a request, unless the sample is full.
    pub fn push(&mut self, lowest: &[u8], highest: &[u8]) {
        if self.spans.len() < 2 * Self::REQUESTS {
            self.spans.push((lowest.to_vec(), highest.max(lowest).to_vec()));
        }
    }

    /// Adds a read of a transaction, unless the sample is full.
    pub fn push_locked_read(&mut self, lowest: &[u8], highest: &[u8]) {
        let before = self.spans.len();
        self.push(lowest, highest);
        self.locked_reads += self.spans.len() - before;
    }

    /// Adds a commit, unless the sample is full.
    pub fn push_commit(&mut self, lowest: &[u8], highest: &[u8]) {
        let before = self.spans.len();
        self.push(lowest, highest);
        self.commits.extend(before..self.spans.len());
    }

    /// Returns a key of the last commit, if the lowest keys of the commits ascend, or else their
    /// highest ones. So it finds a table or its index, although each commit writes both.
    pub fn ascending_key(&self) -> Option<&[u8]> {
        let commits = self.commits.iter().map(|at| &self.spans[*at]);
        let (lowest, highest): (Vec<_>, Vec<_>) =
            commits.map(|(lowest, highest)| (&lowest[..], &highest[..])).unzip();
        let ascending = [lowest, highest].into_iter().find(|keys| ascend(keys))?;
        ascending.last().copied()
    }

    /// Returns true if over a sixteenth of the requests, and at least three, have keys on both
    /// sides of `key`. A transaction counts only with its commit, however many keys it reads.
    pub fn crosses(&self, key: &[u8]) -> bool {
        let across =
            self.spans.iter().filter(|(lowest, highest)| **lowest < *key && *key <= **highest);
        let counted = self.spans.len() - self.locked_reads;
        self.spans.len() >= MIN_REQUESTS && 16 * across.count() > counted.max(MIN_REQUESTS)
    }

    /// Returns the pattern of the requests.
    pub fn pattern(&self) -> KeyPattern {
        if self.spans.len() < MIN_REQUESTS {
            return KeyPattern::Unknown;
        }
        let (earlier, later) = self.spans.split_at(self.spans.len() / 2);
        let (all, halves) = (Sorted::of(&self.spans), [earlier, later].map(Sorted::of));
        let median = all.lowest[self.spans.len() / 2];
        let hits =
            self.spans.iter().filter(|(lowest, highest)| lowest == median && highest == median);
        if 2 * hits.count() >= self.spans.len() {
            return KeyPattern::Hot(median.to_vec());
        }
        let keys = all.lowest.iter().filter_map(|key| all.separator_below(key));
        let rated = keys.filter_map(|key| {
            Some((halves[0].smaller_side(key)?.min(halves[1].smaller_side(key)?), key))
        });
        // Of the nearly best keys, a short one most likely lies between two tables or sequences.
        let best = rated.clone().map(|(side, _)| side).max().unwrap_or(0);
        let good = rated.filter(|(side, _)| side + earlier.len() / 12 >= best);
        if let Some((_, key)) = good.min_by_key(|(side, key)| (key.len(), best - side)) {
            return KeyPattern::Divisible(key.to_vec());
        }
        // A tenth of the requests may be out of order.
        let ascends =
            halves[0].highest[earlier.len() * 9 / 10] < halves[1].lowest[later.len() / 10];
        let newest = later.last().filter(|_| ascends).and_then(|(key, _)| all.separator_below(key));
        newest.map_or(KeyPattern::Unknown, |key| KeyPattern::Ascending(key.to_vec()))
    }

    /// Returns up to 31 keys with about equal parts of the requests between them, in ascending
    /// order. Of neighbouring keys, the one that fewest requests cross is chosen, and none that
    /// over a fifth cross. There are no borders if the requests wander over the keys.
    pub fn borders(&self) -> Vec<Border> {
        let count = self.spans.len();
        if count < MIN_REQUESTS || self.wanders() {
            return Vec::new();
        }
        let all = Sorted::of(&self.spans);
        let step = count.div_ceil(BORDER_STEPS);
        let best_of = |neighbours: &[&[u8]]| {
            let keys = neighbours.iter().filter_map(|key| all.separator_below(key));
            let key = keys.min_by_key(|key| (all.count_across(key), key.len()))?;
            let percent_below = (100 * all.count_beginning_below(key) / count) as u8;
            (5 * all.count_across(key) <= count).then(|| Border { key: key.into(), percent_below })
        };
        let windows = all.lowest[step.div_ceil(2)..].chunks_exact(step).take(BORDER_STEPS - 1);
        let mut borders: Vec<_> = windows.filter_map(best_of).collect();
        borders.sort_by(|one, other| one.key.cmp(&other.key));
        borders.dedup_by(|one, other| one.key == other.key);
        borders
    }

    /// Returns true if the earlier and the later half have different distributions, by the test of
    /// Kolmogorov and Smirnov. One of a thousand steady samples of the usual size fails it.
    fn wanders(&self) -> bool {
        let (earlier, later) = self.spans.split_at(self.spans.len() / 2);
        let halves = [earlier, later].map(Sorted::of);
        self.spans.iter().any(|(key, _)| {
            let [one, other] = halves.each_ref().map(|half| half.count_beginning_below(key));
            3 * one.abs_diff(other) > earlier.len()
        })
    }
}

/// Returns true if three quarters of the later half of some keys lie above as many of the earlier
/// half. The others may be out of order, because each node draws its numbers in blocks.
fn ascend(keys: &[&[u8]]) -> bool {
    if keys.len() < MIN_REQUESTS {
        return false;
    }
    let mut keys = keys.to_vec();
    let middle = keys.len() / 2;
    let (earlier, later) = keys.split_at_mut(middle);
    earlier.sort_unstable();
    later.sort_unstable();
    earlier[earlier.len() * 3 / 4] < later[later.len() / 4]
}

/// The lowest keys of some requests, and their highest keys, each in ascending order.
struct Sorted<'a> {
    lowest: Vec<&'a [u8]>,
    highest: Vec<&'a [u8]>,
}

impl<'a> Sorted<'a> {
    fn of(requests: &'a [(Vec<u8>, Vec<u8>)]) -> Self {
        let keys = requests.iter().map(|(lowest, highest)| (&lowest[..], &highest[..]));
        let (mut lowest, mut highest): (Vec<_>, Vec<_>) = keys.unzip();
        lowest.sort_unstable();
        highest.sort_unstable();
        Self { lowest, highest }
    }

    fn count_below(&self, key: &[u8]) -> usize {
        self.highest.partition_point(|highest| *highest < key)
    }

    fn count_beginning_below(&self, key: &[u8]) -> usize {
        self.lowest.partition_point(|lowest| *lowest < key)
    }

    fn count_across(&self, key: &[u8]) -> usize {
        self.count_beginning_below(key) - self.count_below(key)
    }

    /// Returns the shortest prefix of `key` that is above all requests below `key`. `None` if there
    /// is no such request, or if the prefix is too long.
    fn separator_below<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        let before = self.highest[self.count_below(key).checked_sub(1)?];
        let common = before.iter().zip(key).take_while(|(one, other)| one == other).count();
        (common < MAX_SPLIT_KEY_BYTES).then(|| &key[..=common])
    }

    /// Returns the number of requests on the smaller side of a key, if it divides them.
    fn smaller_side(&self, key: &[u8]) -> Option<usize> {
        let (all, below) = (self.lowest.len(), self.count_below(key));
        let above = all - self.count_beginning_below(key);
        let (smaller, crossing) = (below.min(above), all - below - above);
        (4 * smaller >= all && 5 * crossing <= all).then_some(smaller)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a sample of requests such as `a` and `a..b`.
    fn sample(request: impl Fn(usize) -> String) -> RequestSample {
        let mut sample = RequestSample::default();
        for request in (0..RequestSample::REQUESTS).map(request) {
            let (lowest, highest) = request.split_once("..").unwrap_or((&request, &request));
            sample.push(lowest.as_bytes(), highest.as_bytes());
        }
        sample
    }

    fn pattern(request: impl Fn(usize) -> String) -> KeyPattern {
        sample(request).pattern()
    }

    fn borders(request: impl Fn(usize) -> String) -> Vec<(String, u8)> {
        let borders = sample(request).borders();
        assert!(Border::are_valid(&borders));
        borders
            .into_iter()
            .map(|it| (String::from_utf8(it.key).unwrap(), it.percent_below))
            .collect()
    }

    #[test]
    fn borders_lie_between_transactions() {
        let of_tenants = borders(|n| format!("{0}/a{n}..{0}/z", n % 4));
        assert_eq!(of_tenants, [("1".into(), 25), ("2".into(), 50), ("3".into(), 75)]);
        assert_eq!(borders(|n| format!("{:03}", n * 37 % 128)).len(), 31);
        assert_eq!(borders(|n| if n % 3 == 0 { "0..9".into() } else { (n % 8).to_string() }), []);
    }

    #[test]
    fn sequences_and_single_keys_have_no_borders() {
        assert_eq!(borders(|n| format!("{n:03}")), []);
        assert_eq!(borders(|n| format!("{}/{n:03}", n % 2)), []);
        assert_eq!(borders(|_| "key".into()), []);
    }

    #[test]
    fn sequential_keys_are_divided_only_between_sequences() {
        assert_eq!(pattern(|n| format!("{n:03}/x")), KeyPattern::Ascending(b"127".into()));
        assert_eq!(pattern(|n| format!("{}", 999 - n)), KeyPattern::Unknown);
        let two = pattern(|n| format!("{}/{n:03}", ["events", "events", "orders"][n % 3]));
        assert_eq!(two, KeyPattern::Divisible(b"o".into()));
    }

    #[test]
    fn commits_ascend_at_either_end_and_not_over_several_buckets() {
        let ascending = |keys: fn(usize, usize) -> [String; 2]| {
            let mut sample = RequestSample::default();
            for number in 0..RequestSample::REQUESTS {
                let [lowest, highest] = keys(number, number * 37 % 128);
                sample.push_commit(lowest.as_bytes(), highest.as_bytes());
                sample.push(format!("{number:03}").as_bytes(), b"");
            }
            sample.ascending_key().map(|key| String::from_utf8(key.into()).unwrap())
        };
        let of_rows = ascending(|next, any| [format!("a{next:03}"), format!("b{any:03}")]);
        let of_index = ascending(|next, any| [format!("a{any:03}"), format!("b{next:03}")]);
        assert_eq!((of_rows.as_deref(), of_index.as_deref()), (Some("a127"), Some("b127")));
        assert_eq!(ascending(|next, _| [format!("{}{next:03}", next % 2), "b".into()]), None);
        assert_eq!(ascending(|_, any| [format!("a{any:03}"), format!("b{any:03}")]), None);
    }

    #[test]
    fn key_that_many_commits_cross_is_refused() {
        let within = pattern(|n| format!("{0}/from..{0}/to", n % 8));
        assert_eq!(within, KeyPattern::Divisible(b"4".into()));
        let across = pattern(|n| if n % 3 == 0 { "0..7".into() } else { (n % 8).to_string() });
        assert_eq!(across, KeyPattern::Unknown);
    }

    #[test]
    fn reads_of_transactions_do_not_hide_that_their_commits_cross() {
        let mut sample = RequestSample::default();
        for _ in 0..16 {
            [b"a", b"b", b"c", b"x", b"y", b"z"].into_iter().for_each(|key| sample.push(key, key));
            sample.push(b"a", b"z");
        }
        assert_eq!(sample.pattern(), KeyPattern::Divisible(b"x".into()));
        assert_eq!(
            [b"a", b"x", b"z", b"~"].map(|key| sample.crosses(key)),
            [false, true, true, false]
        );
    }

    #[test]
    fn transaction_with_many_reads_counts_once() {
        let mut sample = RequestSample::default();
        for highest in [b"m", b"m", b"m", b"z"] {
            (0..30).for_each(|_| sample.push_locked_read(b"c", b"c"));
            sample.push(b"a", highest);
        }
        assert_eq!([b"k", b"x"].map(|key| sample.crosses(key)), [true, false]);
    }

    #[test]
    fn hot_key_is_whole_and_a_split_key_is_short() {
        let long = "k".repeat(MAX_SPLIT_KEY_BYTES);
        assert_eq!(pattern(|n| format!("{long}{}", n % 8)), KeyPattern::Unknown);
        let hot = pattern(|n| format!("{long}{}", (n % 8).min(3)));
        assert_eq!(hot, KeyPattern::Hot(format!("{long}3").into()));
    }
}
