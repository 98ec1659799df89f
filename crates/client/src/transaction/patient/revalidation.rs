//! Lets a patient transaction continue after a range has refused its token.
//!
//! It locks and reads the same keys again, under new tokens. If all versions are the same, it is
//! like a transaction that has only just read them. They are the same if its locks were handed over
//! or reserved, and often after a failover too.

use std::mem;

use palisade_wire::MAX_PAGE_ROWS;

use super::{
    Transaction, Validity,
    read_log::{LockedRead, Target},
};
use crate::{ClientError, transaction::many_reads::MAX_WAVE_READS};

/// The revalidations that one call begins, at most. A row that has expired makes each of them fail.
/// A long wait needs one for each change of its range.
const MAX_TRIES: u32 = 256;

/// The pages that are read side by side, at most.
const MAX_WAVE_PAGES: usize = 16;

impl Transaction {
    /// Notes that a range has refused a token, or else returns the error of a call.
    pub(super) fn doubt_or_fail(&mut self, error: ClientError) -> Result<(), ClientError> {
        match error {
            ClientError::Aborted if !self.is_aborted => {
                self.patient().validity = Validity::Doubtful;
            }
            ClientError::Deadlock { .. } => return Err(error),
            error => {
                self.record_failure(&error);
                return Err(error);
            }
        }
        Ok(())
    }

    /// Makes the tokens of all logged reads current.
    ///
    /// # Errors
    ///
    /// [`ClientError::Aborted`] if a key has changed, and those of reads. The transaction can't
    /// continue after any of them.
    pub(super) async fn revalidate(&mut self, tries: &mut u32) -> Result<(), ClientError> {
        let error = loop {
            *tries += 1;
            let tokens = mem::take(&mut self.locks.tokens);
            self.patient().former_tokens.extend(tokens);
            self.patient().validity = Validity::Revalidating;
            match self.repeat_reads().await {
                Ok(true) if *tries <= MAX_TRIES => {
                    self.forget_former_tokens();
                    return Ok(());
                }
                Err(ClientError::Aborted) if *tries < MAX_TRIES && !self.is_aborted => {}
                Ok(_) => break ClientError::Aborted,
                Err(error) => break error,
            }
        };
        self.record_failure(&ClientError::Aborted);
        Err(error)
    }

    /// Returns false if a read has found other versions, or can't be repeated.
    async fn repeat_reads(&mut self) -> Result<bool, ClientError> {
        if self.patient().is_log_incomplete {
            return Ok(false);
        }
        // One read shows for each token whether it is still valid.
        let (mut probes, mut tokens) = (Vec::new(), Vec::new());
        for (at, read) in self.patient().log.iter().enumerate() {
            if !tokens.contains(&read.token) {
                tokens.push(read.token);
                probes.push(at);
            }
        }
        if !self.repeat(&probes).await? {
            return Ok(false);
        }
        let mut next = 0;
        while next < self.patient().log.len() {
            let wave = self.next_wave(&mut next);
            if !self.repeat(&wave).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the places of the next reads whose tokens are not current.
    fn next_wave(&self, next: &mut usize) -> Vec<usize> {
        let log = &self.patient.as_ref().expect("it is patient").log;
        let (mut wave, mut pages) = (Vec::new(), 0);
        while let Some(read) = log.get(*next)
            && wave.len() < MAX_WAVE_READS
            && pages < MAX_WAVE_PAGES
        {
            if !self.locks.tokens.contains(&read.token) {
                wave.push(*next);
                pages += usize::from(matches!(read.target, Target::Span(_)));
            }
            *next += 1;
        }
        wave
    }

    /// Repeats some logged reads. What a page leaves of its span becomes a further one.
    async fn repeat(&mut self, places: &[usize]) -> Result<bool, ClientError> {
        let log = &self.patient().log;
        let reads: Vec<_> = places.iter().map(|at| whole_pages(&log[*at])).collect();
        let wanted: Vec<_> =
            reads.iter().map(|read| (read.target.clone(), read.strength)).collect();
        let numbered = wanted.iter().zip(reads.iter().map(|read| read.number));
        let answers = self.send_reads(numbered, true).await?;
        let log = &mut self.patient().log;
        for (((at, old), wanted), answer) in places.iter().zip(reads).zip(&wanted).zip(answers) {
            let (new, rest) = LockedRead::of(wanted, old.number, &answer?)?;
            let digest = old.digest.wrapping_sub(new.digest);
            match rest {
                // The token shows that nothing has changed.
                _ if new.token == old.token => continue,
                Some(target) => log.push(LockedRead { target, digest, ..old }),
                None if digest != 0 && old.protects_answer() => return Ok(false),
                None => {}
            }
            log[*at] = if old.protects_answer() { new } else { LockedRead { digest: 0, ..new } };
        }
        Ok(true)
    }

    /// Renews only the present tokens from now on. The ranges of the others may still have locks
    /// that it does not need, so its rollback covers them.
    fn forget_former_tokens(&mut self) {
        self.client.state.transactions.replace(self.locks.owner, &self.locks.tokens);
        let patient = self.patient.as_deref_mut().expect("it is patient");
        let is_present = |range| self.locks.tokens.iter().any(|token| token.range == range);
        patient.former_tokens.retain(|token| !is_present(token.range));
        patient.validity = Validity::Current;
    }
}

/// Returns a read whose pages are as large as possible, unless it only locks.
fn whole_pages(read: &LockedRead) -> LockedRead {
    let mut read = read.clone();
    if let Target::Span(span) = &mut read.target
        && span.max_rows > 0
    {
        span.max_rows = MAX_PAGE_ROWS;
    }
    read
}
