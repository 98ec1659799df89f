//! Reads many keys and spans of a snapshot, with one request for each of their ranges.

use bytes::Bytes;
use futures_util::future::try_join_all;
use palisade_router::{Call, ScanSpan};
use palisade_wire::{Outcome, ReadItem, ReadTarget, check_key};

use crate::{ClientError, Snapshot, Versioned, error::unexpected};

/// The items of one call, at most. That bounds its memory, and the reads that it sends alone.
const MAX_WAVE_ITEMS: usize = 4096;

/// The reads that are sent alone at the same time, at most.
const MAX_CONCURRENT_READS: usize = 1024;

impl Snapshot {
    /// Reads several keys. Returns the values in the order of the keys. The keys of one range share
    /// a request, and all ranges are read at once.
    ///
    /// # Errors
    ///
    /// As for [`Snapshot::get`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// let values = client.snapshot().get_many(["one", "other"]).await?;
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn get_many<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<Versioned>>, ClientError> {
        let target_of = |key: K| {
            check_key(key.as_ref()).map_err(ClientError::rejected)?;
            Ok(ReadTarget::Key(Bytes::copy_from_slice(key.as_ref())))
        };
        let targets = keys.into_iter().map(target_of).collect::<Result<Vec<_>, ClientError>>()?;
        let answers = self.read_many(&targets, targets.len()).await?;
        answers.into_iter().flatten().map(Versioned::of).collect()
    }

    /// Returns an answer for each of the first `needed` targets, and for those of the others that
    /// take no further round trip. Keys and bounds must have valid sizes, and system keys are not
    /// hidden. For SQL; no part of the public API.
    #[doc(hidden)]
    pub async fn read_many(
        &self,
        targets: &[ReadTarget],
        needed: usize,
    ) -> Result<Vec<Option<Outcome>>, ClientError> {
        let mut answers = vec![None; targets.len()];
        let waves = targets.chunks(MAX_WAVE_ITEMS).zip(answers.chunks_mut(MAX_WAVE_ITEMS));
        for (first, (targets, answers)) in (0..needed).step_by(MAX_WAVE_ITEMS).zip(waves) {
            self.read_wave(targets, answers, targets.len().min(needed - first)).await?;
        }
        Ok(answers)
    }

    async fn read_wave(
        &self,
        targets: &[ReadTarget],
        answers: &mut [Option<Outcome>],
        needed: usize,
    ) -> Result<(), ClientError> {
        if self.at_ts().is_none() {
            // The first range sets the timestamp, which the others then share.
            self.read_together(targets, answers).await?;
            if self.at_ts().is_none() {
                answers[0] = Some(self.read_alone(&targets[0]).await?);
            }
        }
        if answers[..needed].contains(&None) {
            self.read_together(targets, answers).await?;
        }
        let mut left = unanswered(&targets[..needed], answers);
        for wave in left.chunks_mut(MAX_CONCURRENT_READS) {
            let found =
                try_join_all(wave.iter().map(|(target, _)| self.read_alone(target))).await?;
            wave.iter_mut().zip(found).for_each(|((_, place), answer)| **place = Some(answer));
        }
        Ok(())
    }

    /// Fills in the missing answers that one call of a cluster gets.
    async fn read_together(
        &self,
        targets: &[ReadTarget],
        answers: &mut [Option<Outcome>],
    ) -> Result<(), ClientError> {
        if self.is_in_process() || targets.len() < 2 {
            return Ok(());
        }
        let left = unanswered(targets, answers);
        if left.len() < 2 {
            return Ok(());
        }
        let items =
            Vec::from_iter(left.iter().map(|(target, _)| ReadItem::from((*target).clone())));
        match self.read(|_| None, |mode| Call::ReadMany { items: items.clone(), mode }).await? {
            Outcome::Many(found) => {
                left.into_iter().zip(found).for_each(|((_, place), answer)| *place = answer);
                Ok(())
            }
            other => Err(unexpected(&other)),
        }
    }

    async fn read_alone(&self, target: &ReadTarget) -> Result<Outcome, ClientError> {
        match *target {
            ReadTarget::Key(ref key) => self.read_key(key).await,
            ReadTarget::Page { ref span, backward, max_rows } => {
                let whole = ScanSpan::new(span.begin.clone(), span.end.clone());
                let span = ScanSpan { backward, max_rows, ..whole };
                // Boxed, so that the futures of reads of keys stay small.
                Box::pin(self.page(&span, |span, mode| Call::Scan { span, mode })).await
            }
        }
    }
}

/// Returns the targets that have no answer yet, each with the place for one.
fn unanswered<'a>(
    targets: &'a [ReadTarget],
    answers: &'a mut [Option<Outcome>],
) -> Vec<(&'a ReadTarget, &'a mut Option<Outcome>)> {
    targets.iter().zip(answers).filter(|(_, answer)| answer.is_none()).collect()
}
