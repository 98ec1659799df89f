//! The hash and the Zipfian distributions of YCSB.

use rand::{RngExt, rngs::SmallRng};

const EXPONENT: f64 = 0.99;

/// Riemann's zeta function at [`EXPONENT`].
const ZETA: f64 = -99.423_512_977_7;

/// A scrambled rank is drawn among so many, for any number of records.
const SCRAMBLED_RANKS: u64 = 10_000_000_001;

/// Returns the magnitude of the signed FNV-1a hash of a number.
pub(super) fn hash(number: u64) -> u64 {
    let step = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    number.to_le_bytes().into_iter().fold(0xcbf2_9ce4_8422_2325, step).cast_signed().unsigned_abs()
}

/// Returns a number below `count`. The popular ones are scattered, and the first has 3.8%.
pub(super) fn scrambled(random: &mut SmallRng, count: u64) -> u64 {
    hash(rank(random, SCRAMBLED_RANKS)) % count
}

/// Returns a rank below `count`, by the approximation of Gray et al. (SIGMOD 1994).
#[inline]
pub(super) fn rank(random: &mut SmallRng, count: u64) -> u64 {
    let (share, ranks) = (random.random::<f64>(), count as f64);
    let (all, first_two) = (total_weight(ranks), 1.0 + 0.5_f64.powf(EXPONENT));
    let rank = if share * all < first_two {
        u64::from(share * all >= 1.0)
    } else {
        let slope = (1.0 - (2.0 / ranks).powf(1.0 - EXPONENT)) / (1.0 - first_two / all);
        (ranks * (1.0 - slope * (1.0 - share)).powf((1.0 - EXPONENT).recip())) as u64
    };
    rank.min(count - 1)
}

/// Returns the sum of `n^-0.99` up to `ranks`, by the Euler-Maclaurin formula.
fn total_weight(ranks: f64) -> f64 {
    let end = ranks + 0.5;
    ZETA + end.powf(1.0 - EXPONENT) * ((1.0 - EXPONENT).recip() + EXPONENT / (24.0 * end * end))
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn total_weight_is_the_sum_of_the_weights() {
        for ranks in [2, 10, 100_000] {
            let sum: f64 = (1..=ranks).map(|rank| f64::from(rank).powf(-EXPONENT)).sum();
            assert!((total_weight(ranks.into()) - sum).abs() < 1e-3, "{ranks}");
        }
    }

    /// The records and their shares are from ten million draws of YCSB's own generator.
    #[test]
    fn popular_records_are_those_of_ycsb() {
        let (mut random, mut draws) = (SmallRng::seed_from_u64(1), vec![0_u32; 100_001]);
        (0..1_000_000).for_each(|_| draws[scrambled(&mut random, 100_001) as usize] += 1);
        for (record, expected) in
            [(42_439, 37_713), (91_481, 19_036), (44_356, 15_341), (82_836, 6_913)]
        {
            assert!(
                draws[record].abs_diff(expected) < expected / 20,
                "{record}: {}",
                draws[record]
            );
        }
    }
}
