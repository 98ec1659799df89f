//! Processor time that the host of a virtual machine withholds.
//!
//! A host may limit the processor time of a machine, the work of its virtual disks and network
//! included. Once the limit is reached, it stops the machine for some milliseconds. To a benchmark,
//! that looks like slow operations.

use std::fs;

/// A share above which the longest latencies are the host's, in percent.
const MUCH_PERCENT: f64 = 2.0;

/// Measures the time that the host withholds from now on.
#[derive(Debug)]
pub struct StolenTime {
    begin: Option<Ticks>,
}

impl StolenTime {
    /// Starts to measure.
    pub fn start() -> Self {
        Self { begin: Ticks::now() }
    }

    /// Returns a warning if the host has withheld so much that it distorts latencies.
    pub fn warning(&self) -> Option<String> {
        let percent = Ticks::now()?.stolen_percent_since(self.begin?)?;
        (percent > MUCH_PERCENT).then(|| {
            format!(
                "the host stopped this virtual machine for {percent:.0}% of its processor time, and \
                 the longest latencies include that"
            )
        })
    }
}

/// Processor time of all cores since the machine was started.
#[derive(Clone, Copy, Debug)]
struct Ticks {
    stolen: u64,
    total: u64,
}

impl Ticks {
    fn now() -> Option<Self> {
        Self::parse(&fs::read_to_string("/proc/stat").ok()?)
    }

    /// Reads the first line of `/proc/stat`: `cpu`, and the times in user mode, at low priority, in
    /// the kernel, idle, waiting for disks, in interrupts (two fields) and stolen.
    fn parse(stat: &str) -> Option<Self> {
        let fields = stat.lines().next()?.strip_prefix("cpu ")?.split_whitespace().take(8);
        let times: Vec<u64> = fields.map(str::parse).collect::<Result<_, _>>().ok()?;
        Some(Self { stolen: *times.get(7)?, total: times.iter().sum() })
    }

    fn stolen_percent_since(self, begin: Self) -> Option<f64> {
        let total = self.total.checked_sub(begin.total).filter(|ticks| *ticks > 0)?;
        Some(self.stolen.saturating_sub(begin.stolen) as f64 * 100.0 / total as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stolen_time_is_a_share_of_all_time() {
        let begin = Ticks::parse("cpu  100 0 50 800 40 5 5 0 0 0\ncpu0 1 2 3").unwrap();
        let end = Ticks::parse("cpu  200 0 100 1500 80 10 10 100 7 7\n").unwrap();
        assert_eq!(end.stolen_percent_since(begin), Some(10.0));
        assert_eq!(begin.stolen_percent_since(begin), None);
        assert!(Ticks::parse("cpu  1 2 3").is_none() && Ticks::parse("").is_none());
    }
}
