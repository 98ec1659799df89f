//! Reads a configuration file, and completes it from the node's data directory.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use palisade_wal::DataDir;
use palisade_wire::{ClusterVersion, NodeId};
use thiserror::Error;

use super::{
    checks::{Problem, check, nonsense},
    document::Document,
    paths::Bases,
    settings::{Config, PORT_DISTANCE},
};

/// A configuration that was read and checked.
#[derive(Debug)]
pub struct ConfigFile {
    /// The settings, with all defaults and with absolute paths.
    pub config: Config,
    /// What the operator should change, each with the file and the line.
    pub warnings: Vec<String>,
}

/// Why a configuration cannot be used. Not retryable: the message names the value to change.
#[derive(Debug, Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("cannot read the config file {path}: {source}", path = path.display())]
    Unreadable {
        /// Path of the file.
        path: PathBuf,
        /// The kernel's error.
        source: io::Error,
    },
    /// The file is no configuration, or its values contradict each other or a limit.
    #[error("the config file {path} is not valid: {reason}", path = path.display())]
    Invalid {
        /// Path of the file.
        path: PathBuf,
        /// The line, and what is wrong with it.
        reason: String,
    },
}

impl ConfigFile {
    /// Reads and checks a file. Changes nothing.
    ///
    /// # Errors
    ///
    /// [`ConfigError`]. Not retryable.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// let file = palisade_server::ConfigFile::read("node-0.toml".as_ref())?;
    /// assert!(file.config.data_dir.is_absolute());
    /// # Ok::<(), palisade_server::ConfigError>(())
    /// ```
    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        let unreadable = |source| ConfigError::Unreadable { path: path.to_owned(), source };
        let invalid = |reason| ConfigError::Invalid { path: path.to_owned(), reason };
        let bytes = fs::read(path).map_err(unreadable)?;
        // A byte order mark selects UTF-16.
        let (text, _, is_malformed) = encoding_rs::UTF_8.decode(&bytes);
        let malformed = text.lines().position(|line| line.contains(char::REPLACEMENT_CHARACTER));
        if let Some(at) = malformed.filter(|_| is_malformed) {
            return Err(invalid(format!("line {}: save the file as UTF-8", at + 1)));
        }
        let mut file =
            Self::parse(&text, &Bases::of(path).map_err(unreadable)?).map_err(invalid)?;
        file.warnings.iter_mut().for_each(|it| *it = format!("{}: {it}", path.display()));
        Ok(file)
    }

    /// Checks the text of a new node's file, without looking at any directory.
    ///
    /// # Errors
    ///
    /// A message that names the value to change.
    pub fn check_new(text: &str) -> Result<(), String> {
        let (_, config) = Document::parse(text)?;
        let problem = check(&config).err().or_else(|| nonsense(&config).into_iter().next());
        problem.map_or(Ok(()), |problem| Err(problem.message))
    }

    pub(super) fn parse(text: &str, bases: &Bases) -> Result<Self, String> {
        let (document, config) = Document::parse(text)?;
        let locate = |Problem { key, message }| document.locate(&key, &message);
        let mut draft = Draft { config, document: &document, bases, warnings: Vec::new() };
        draft.complete().map_err(locate)?;
        Ok(Self {
            config: draft.config,
            warnings: draft.warnings.into_iter().map(locate).collect(),
        })
    }
}

/// Returns the id for a new cluster. It has 48 bits, which a number in JSON or TOML can hold.
///
/// # Errors
///
/// If the operating system gives no randomness.
pub fn new_cluster_id() -> Result<u64, getrandom::Error> {
    Ok(getrandom::u64()? >> 16)
}

/// A configuration that still lacks the defaults which depend on other keys or on the disk.
struct Draft<'a> {
    config: Config,
    document: &'a Document<'a>,
    bases: &'a Bases,
    warnings: Vec<Problem>,
}

impl Draft<'_> {
    fn complete(&mut self) -> Result<(), Problem> {
        self.complete_nodes()?;
        let has_old_meaning = self.find_data_dir()?;
        // The start reports a directory that can't be read.
        let found = DataDir::peek(&self.config.data_dir);
        let has_data = !matches!(found, Ok(None));
        let (owner, format) = found.ok().flatten().unzip();
        if !self.document.has("cluster_id") {
            let id = owner.map_or_else(new_cluster_id, |owner| Ok(owner.cluster_id));
            self.config.cluster_id = id.map_err(|error| {
                Problem::new("cluster_id", format!("cannot draw a cluster_id: {error}"))
            })?;
        }
        if let Some(owner) = owner.filter(|_| !self.document.has("shards")) {
            self.config.shards = owner.shards;
        }
        let is_old = has_old_meaning
            || format.map(ClusterVersion::of_data_format) == Some(ClusterVersion::OLDEST);
        let (secret, key) =
            (self.config.secret_file.take(), self.config.encryption_key_file.take());
        let mut find = |name, typed: Option<PathBuf>| {
            typed.map(|typed| self.find_file(name, &typed, is_old)).transpose()
        };
        let found = (find("secret_file", secret)?, find("encryption_key_file", key)?);
        (self.config.secret_file, self.config.encryption_key_file) = found;
        if let Some(tls) = &mut self.config.tls {
            tls.ca_file = self.bases.resolve("tls.ca_file", &tls.ca_file)?;
            tls.cert_file = self.bases.resolve("tls.cert_file", &tls.cert_file)?;
            tls.key_file = self.bases.resolve("tls.key_file", &tls.key_file)?;
        }
        if let Some(file) = &mut self.config.audit.file {
            *file = self.bases.resolve("audit.file", file)?;
        }
        check(&self.config)?;
        let mut nonsense = nonsense(&self.config);
        if !has_data && !nonsense.is_empty() {
            return Err(nonsense.swap_remove(0));
        }
        self.warnings.append(&mut nonsense);
        Ok(())
    }

    fn complete_nodes(&mut self) -> Result<(), Problem> {
        let Self { config, document, .. } = self;
        for (node, at) in config.nodes.iter_mut().zip(0..=u16::MAX) {
            if !document.has(&format!("nodes.{at}.node")) {
                node.node = NodeId(at);
            }
            if !document.has(&format!("nodes.{at}.peer_port")) {
                node.peer_port = node.client_port.checked_add(PORT_DISTANCE).unwrap_or(0);
            }
        }
        if let [only] = &config.nodes[..] {
            if !document.has("node") {
                config.node = only.node;
            }
            return Ok(());
        }
        let needed = [
            ("node", "the number of this node"),
            ("cluster_id", "a number that all of them share, and no other cluster"),
        ];
        match needed.into_iter().find(|(key, _)| !document.has(key)) {
            None => Ok(()),
            Some((key, what)) => {
                Err(Problem::new("nodes", format!("with several nodes, {key} is needed: {what}")))
            }
        }
    }

    /// Makes `data_dir` absolute. Returns true if it keeps its old meaning.
    fn find_data_dir(&mut self) -> Result<bool, Problem> {
        let Config { cluster_id, node, ref data_dir, .. } = self.config;
        if !self.document.has("data_dir") {
            self.config.data_dir = self.bases.file.join(format!("data-{}", node.0));
            return Ok(false);
        }
        let (new, has_id) =
            (self.bases.resolve("data_dir", data_dir), self.document.has("cluster_id"));
        let may_be_own = |dir: &PathBuf| match DataDir::peek(dir) {
            Ok(found) => found.is_some_and(|(it, _)| {
                it.node == node.0 && (it.cluster_id == cluster_id || !has_id)
            }),
            // The node must not start empty beside a directory that can't be read.
            Err(_) => dir.is_dir(),
        };
        let other = new.as_ref().ok().filter(|new| may_be_own(new));
        match self.bases.old_meaning("data_dir", data_dir).filter(may_be_own) {
            Some(old) if has_id => {
                if let Some(other) = other {
                    let message = format!("{other:?} has data of this node too, and is not used");
                    self.warnings.push(Problem::new("data_dir", message));
                }
                self.config.data_dir = self.keep_old_meaning("data_dir", old);
                Ok(true)
            }
            Some(old) if other.is_none() => {
                let message = format!(
                    "data_dir is relative to this file, where it has no data, but {old:?} has: \
                     write an absolute path"
                );
                Err(Problem::new("data_dir", message))
            }
            _ => {
                self.config.data_dir = new?;
                Ok(false)
            }
        }
    }

    /// Returns the file of a key. If both meanings exist, the old one counts only for a node that
    /// `is_old`, so that the working directory does not change the secret of a new node.
    fn find_file(&mut self, key: &str, typed: &Path, is_old: bool) -> Result<PathBuf, Problem> {
        let new = self.bases.resolve(key, typed);
        match self.bases.old_meaning(key, typed).filter(|old| !old.is_dir()) {
            Some(old) if is_old || !new.as_ref().is_ok_and(|new| new.exists()) => {
                Ok(self.keep_old_meaning(key, old))
            }
            _ => new,
        }
    }

    fn keep_old_meaning(&mut self, key: &str, old: PathBuf) -> PathBuf {
        let message = format!(
            "{key} is taken from the working directory, where it exists. A start from elsewhere \
             would not find it, because a path is relative to this file: write {key} = {old:?}"
        );
        self.warnings.push(Problem::new(key, message));
        old
    }
}
