//! Changes of a document.

use palisade_client::{Bytes, BytesLike};

use super::{
    document::{Document, Entry, Kind, MAX_DEPTH},
    error::Error,
    version_vector::{ReplicaId, VersionVector},
};

/// Changes of one [`Document`], which take effect together and in order.
///
/// An update replaces or removes only writes that its replica has received. Concurrent writes of
/// other replicas survive it.
///
/// # Examples
///
/// ```
/// use palisade::mergeable::{Replica, Update};
///
/// let posts = Replica::new(&palisade::open_blocking("mem:")?, "posts")?;
/// let like = Update::increment(1).at(["likes"]).and(Update::insert("ann").at(["fans"]));
/// posts.update("post/7", like)?;
/// assert!(posts.get("post/7")?.field("fans").contains("ann"));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default)]
#[must_use = "an update has no effect until a replica or a quorum applies it"]
pub struct Update {
    steps: Vec<Step>,
}

#[derive(Clone, Debug)]
struct Step {
    path: Vec<Bytes>,
    action: Action,
    /// The only writes that it may replace or remove.
    observed: Option<VersionVector>,
}

#[derive(Clone, Debug)]
enum Action {
    Increment(i64),
    Assign(Kind, Bytes),
    Insert(Bytes),
    Remove(Bytes),
    Clear,
}

/// The replica that applies an update, and its clock.
#[derive(Clone, Copy)]
pub(super) struct Writer {
    pub(super) replica: ReplicaId,
    pub(super) now_us: u64,
}

impl Update {
    /// Adds to the counter. The amount may be negative.
    pub fn increment(amount: i64) -> Self {
        Self::of(Action::Increment(amount))
    }

    /// Writes the last-writer register. The write wins over those that its replica has received,
    /// with any clocks. The clocks of the writing processes decide between concurrent writes.
    pub fn set(value: impl BytesLike) -> Self {
        Self::of(Action::Assign(Kind::Register, value.into_bytes_like()))
    }

    /// Writes the multi-value register. Concurrent writes are all kept, until a later write
    /// replaces them.
    pub fn set_multi(value: impl BytesLike) -> Self {
        Self::of(Action::Assign(Kind::MultiValue, value.into_bytes_like()))
    }

    /// Adds an element to the set. It wins over a concurrent removal.
    pub fn insert(element: impl BytesLike) -> Self {
        Self::of(Action::Insert(element.into_bytes_like()))
    }

    /// Removes an element from the set, if it is there.
    pub fn remove(element: impl BytesLike) -> Self {
        Self::of(Action::Remove(element.into_bytes_like()))
    }

    /// Removes the values of all types, and all fields. This deletes a key, or a field with
    /// [`Update::at`]. A replica that concurrently increments a counter keeps its whole share of
    /// it, including its earlier increments.
    pub fn clear() -> Self {
        Self::of(Action::Clear)
    }

    /// Moves the changes into a field of nested maps. The path names the outermost field first, and
    /// has at most [`MAX_DEPTH`] fields.
    pub fn at<F: BytesLike>(mut self, path: impl IntoIterator<Item = F>) -> Self {
        let path: Vec<_> = path.into_iter().map(F::into_bytes_like).collect();
        for step in &mut self.steps {
            step.path.splice(..0, path.iter().cloned());
        }
        self
    }

    /// Appends the changes of another update.
    pub fn and(mut self, later: Self) -> Self {
        self.append(later);
        self
    }

    /// Limits the changes to the writes that an earlier read of the same key has seen. Writes since
    /// that read count as concurrent, even if they were made at the same replica.
    pub fn observed(mut self, read: &Document) -> Self {
        for step in &mut self.steps {
            step.observed = Some(read.seen.clone());
        }
        self
    }

    fn of(action: Action) -> Self {
        Self { steps: vec![Step { path: Vec::new(), action, observed: None }] }
    }

    pub(super) fn append(&mut self, later: Self) {
        self.steps.extend(later.steps);
    }

    /// Changes the document of `key`. After an error, the caller must discard the document.
    pub(super) fn apply(
        &self,
        key: &Bytes,
        document: &mut Document,
        writer: Writer,
    ) -> Result<(), Error> {
        for step in &self.steps {
            if step.path.len() > MAX_DEPTH {
                let depth = step.path.len();
                let reason = format!("a path has at most {MAX_DEPTH} fields, not {depth}");
                return Err(Error::InvalidArgument(reason));
            }
            step.apply(document, writer).ok_or_else(|| Error::Overflow { key: key.clone() })?;
        }
        Ok(())
    }
}

impl Step {
    /// Returns `None` if a number overflows.
    fn apply(&self, document: &mut Document, writer: Writer) -> Option<()> {
        let replaced = self.replaced(document, writer.replica);
        for entry in &replaced {
            document.entries.remove(entry);
        }
        let (kind, value) = match &self.action {
            Action::Increment(amount) => {
                let share =
                    replaced.iter().try_fold(*amount, |sum, it| sum.checked_add(it.share()));
                (Kind::Counter, share?.to_be_bytes().into_bytes_like())
            }
            Action::Assign(kind, value) => (*kind, value.clone()),
            Action::Insert(element) => (Kind::Set, element.clone()),
            Action::Remove(_) | Action::Clear => return Some(()),
        };
        let dot = document.seen.advance(writer.replica, writer.now_us)?;
        document.entries.insert(Entry { path: self.path.clone(), kind, value, dot });
        Some(())
    }

    /// Returns the entries that the step replaces or removes.
    fn replaced(&self, document: &Document, replica: ReplicaId) -> Vec<Entry> {
        let path = &self.path;
        let is_observed =
            |entry: &&Entry| self.observed.as_ref().is_none_or(|it| it.covers(entry.dot));
        match &self.action {
            Action::Increment(_) => {
                let shares = document.entries_of(path, Kind::Counter);
                shares.filter(|entry| entry.dot.replica == replica).cloned().collect()
            }
            Action::Assign(kind, _) => {
                document.entries_of(path, *kind).filter(is_observed).cloned().collect()
            }
            Action::Insert(element) => {
                document.entries_of_element(path, element).cloned().collect()
            }
            Action::Remove(element) => {
                document.entries_of_element(path, element).filter(is_observed).cloned().collect()
            }
            Action::Clear => document.entries_below(path).filter(is_observed).cloned().collect(),
        }
    }
}
