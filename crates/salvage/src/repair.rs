//! Plans the repair of a single copy, and carries it out.

use std::{
    collections::BTreeSet,
    fmt,
    path::{Path, PathBuf},
};

use palisade_encryption::EncryptionKey;
use palisade_map::{RangeMap, Shape};
use palisade_shard::{Loss, LossKind, StoppedError, StoppedRange, StoredTable, stored_ranges};
use palisade_wal::{LogOptions, Owner};

use crate::{
    contents::{Contents, is_only_copy},
    directory::Directory,
    error::SalvageError,
    rewrite::write_shard,
    swap::Swap,
};

/// The report in an encrypted directory, where no file may show the keys that bound a loss.
const WITHHELD_REPORT: &str = "The losses were only printed: they name keys of encrypted rows.";

/// What the configuration of a node says, for a directory whose logs have lost it.
#[derive(Clone, Debug)]
pub struct NodeSettings {
    /// The node.
    pub owner: Owner,
    /// The shape of its cluster. `None` without `mode`, whose default differs between releases.
    pub shape: Option<Shape>,
    /// True if it names other nodes.
    pub has_others: bool,
    /// Size of a segment of the log, in bytes.
    pub segment_bytes: u64,
}

/// The plan of a repair. It prints as the damage, the losses, and the number of rows that are kept.
pub struct Repair {
    contents: Contents,
    first: RangeMap,
    keys: Vec<EncryptionKey>,
    segment_bytes: u64,
    flaws: Vec<String>,
    survey: Survey,
}

/// The result of reading all rows.
#[derive(Debug, Default, PartialEq, Eq)]
struct Survey {
    rows: u64,
    checksum: u32,
    losses: Vec<Loss>,
}

impl Repair {
    /// Reads all data of a directory, and returns what a repair would do. Changes nothing. Returns
    /// `None` if nothing is damaged.
    ///
    /// # Errors
    ///
    /// [`SalvageError::Replicated`], [`SalvageError::NoShape`], [`SalvageError::Refused`] if the
    /// `settings` do not fit, and those of [`Directory::read`] and [`Directory::range`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// if let Some(repair) = palisade_salvage::Repair::plan("data".as_ref(), &[], None)? {
    ///     println!("{repair}");
    ///     repair.carry_out()?;
    /// }
    /// # Ok::<(), palisade_salvage::SalvageError>(())
    /// ```
    pub fn plan(
        path: &Path,
        keys: &[EncryptionKey],
        settings: Option<&NodeSettings>,
    ) -> Result<Option<Self>, SalvageError> {
        let directory = Directory::read(path, keys)?;
        if settings.is_some_and(|settings| settings.owner != directory.owner) {
            return Err(SalvageError::Refused("the configuration is of another node".to_owned()));
        }
        let recorded = directory.first_map()?;
        let is_guessed = recorded.is_none();
        let first = recorded.or_else(|| Some(settings?.shape.as_ref()?.range_map()));
        let first = first.ok_or_else(|| SalvageError::NoShape(path.to_owned()))?;
        let has_others = is_guessed && settings.is_some_and(|settings| settings.has_others);
        if has_others || !is_only_copy(&directory, &first)? {
            return Err(SalvageError::Replicated(path.to_owned()));
        }
        let recorded_bytes = directory.shards.iter().find_map(|shard| shard.segment_bytes);
        let segment_bytes = recorded_bytes.or(settings.map(|settings| settings.segment_bytes));
        let segment_bytes = segment_bytes.unwrap_or(LogOptions::MIN_SEGMENT_BYTES);
        let flaws = flaws(&directory, &first)?;
        let contents = Contents::of_only_copy(directory, &first)?;
        let (survey, keys) = (Survey::of(&contents)?, keys.to_vec());
        let is_damaged = !flaws.is_empty() || !survey.losses.is_empty();
        Ok(is_damaged.then_some(Self { contents, first, keys, segment_bytes, flaws, survey }))
    }

    /// Writes the rows to new files, reads them back, and puts them in place. Needs disk space for
    /// a second copy of the rows. Returns the directory that has the original files.
    ///
    /// # Errors
    ///
    /// [`SalvageError::Refused`] if the copy differs from the plan, or the error of a file
    /// operation. [`resume_repair`](crate::resume_repair) completes a repair that has moved files.
    pub fn carry_out(self) -> Result<PathBuf, SalvageError> {
        let directory = &self.contents.directories[0];
        let swap = Swap::new(&directory.path);
        let report = match directory.lock.cipher() {
            Some(_) => WITHHELD_REPORT.to_owned(),
            None => self.to_string(),
        };
        swap.stage(&report, |staged| {
            for shard in 0..directory.owner.shards {
                write_shard((&self.contents, &self.first), (staged, shard), self.segment_bytes)?;
            }
            let copy = Contents::of_only_copy(Directory::read(staged, &self.keys)?, &self.first)?;
            let Survey { rows, checksum, .. } = self.survey;
            if Survey::of(&copy)? != (Survey { rows, checksum, losses: Vec::new() }) {
                let why = "the copy differs from the rows that were read first: check the disk";
                return Err(SalvageError::Refused(why.to_owned()));
            }
            Ok(())
        })?;
        swap.begin(&directory.lock)?;
        swap.complete()
    }
}

/// Returns the damage of a directory's files, also that which loses no row.
fn flaws(directory: &Directory, first: &RangeMap) -> Result<Vec<String>, SalvageError> {
    let mut flaws = Vec::new();
    for (shard, number) in directory.shards.iter().zip(0..) {
        flaws.extend(shard.flaw.clone());
        let ranges = stored_ranges(shard.log.recovered()).map_err(StoppedError::from)?;
        let tables = ranges.iter().flat_map(|it| it.all_tables());
        let damaged = tables
            .filter(|it| it.highest_slot() >= shard.slots || it.verify(&*shard.tables).is_err());
        // The halves of a split share tables.
        let damaged: BTreeSet<_> = damaged.map(StoredTable::slot).collect();
        let (count, path) = (damaged.len(), directory.lock.tables_path(number));
        if count > 0 {
            flaws.push(format!("{}: {count} tables are damaged or missing", path.display()));
        } else if shard.is_outdated {
            flaws.push(format!("{} lacks the table that the manifest names", path.display()));
        }
    }
    flaws.dedup();
    let control = first.ranges()[0].range;
    if directory.records().any(|it| it.shape.is_some())
        && directory.shards[0].log.cut(control).is_some()
    {
        let flaw = "the latest changes of zones, replication modes, users and roles may be lost: \
                    repeat recent revocations before clients can connect";
        flaws.push(flaw.to_owned());
    }
    Ok(flaws)
}

impl Survey {
    fn of(contents: &Contents) -> Result<Self, SalvageError> {
        let (mut survey, mut hasher) = (Self::default(), crc32fast::Hasher::new());
        for range in &contents.ranges {
            survey.add(range, &mut hasher)?;
        }
        Ok(Self { checksum: hasher.finalize(), ..survey })
    }

    fn add(
        &mut self,
        range: &StoppedRange,
        hasher: &mut crc32fast::Hasher,
    ) -> Result<(), SalvageError> {
        // True if no row lies behind the last loss of rows, so that the next one extends it.
        let mut is_open = false;
        for row in range.rows() {
            match (row, self.losses.last_mut().filter(|_| is_open)) {
                (Ok((key, ..)), _) if !range.descriptor().holds(&key) => {
                    let why = "rows lie outside their range: correct `ranges_per_mode`, or remove \
                               the files that are of another database";
                    return Err(SalvageError::Refused(why.to_owned()));
                }
                (Ok((key, ts, value)), last) => {
                    is_open = last.is_some_and(|last| last.span.holds(&key));
                    self.rows += 1;
                    [&key[..], &ts.to_bits().to_le_bytes(), &value]
                        .iter()
                        .for_each(|it| hasher.update(it));
                }
                (Err(loss), Some(last)) if loss.kind == LossKind::Rows => {
                    last.span.end = loss.span.end;
                }
                (Err(loss), _) => {
                    is_open = loss.kind == LossKind::Rows;
                    self.losses.push(loss);
                }
            }
        }
        Ok(())
    }
}

impl fmt::Display for Repair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.flaws.iter().try_for_each(|flaw| writeln!(f, "damaged: {flaw}"))?;
        let Survey { rows, losses, .. } = &self.survey;
        losses.iter().try_for_each(|loss| writeln!(f, "lost: {loss}"))?;
        let whole = if losses.is_empty() {
            "no row is lost"
        } else {
            "all other keys are whole. A transaction may have lost only its writes in these spans"
        };
        write!(f, "kept: {rows} rows, without their earlier versions; {whole}")
    }
}
