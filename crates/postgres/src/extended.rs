//! The prepared statements and the portals of a connection.

use std::{collections::BTreeMap, rc::Rc};

use bytes::Bytes;
use palisade_sql::{
    Code, Error, Listed, Portal, PortalRows, Release, Session, Statement, check_growth,
};

use crate::requests::violation;

/// The statements and portals of a connection, and the bytes of their texts and values.
const MAX_OBJECTS: usize = 16_384;
const MAX_BYTES: usize = 128 << 20;

/// What a portal that has run can still answer.
#[derive(Debug)]
pub(crate) enum Rest {
    /// Only its command tag.
    Tag(String),
    Rows(PortalRows),
}

pub(crate) fn duplicate_cursor(name: &str) -> Error {
    Error::new(Code::DuplicatePortal, format!("cursor \"{name}\" already exists"))
}

/// The tag of a portal that has paused counts only its last rows.
pub(crate) fn with_count(tag: &str, rows: u64) -> String {
    match tag.rsplit_once(' ') {
        Some((verb, count)) if count.parse::<u64>().is_ok() => format!("{verb} {rows}"),
        _ => tag.to_owned(),
    }
}

#[derive(Debug)]
pub(crate) struct OpenPortal {
    pub(crate) portal: Portal,
    pub(crate) rest: Option<Rest>,
    _listed: Option<Listed>,
}

/// Each has its size. The catalog lists those that have names.
#[derive(Debug, Default)]
pub(crate) struct Objects {
    statements: BTreeMap<String, (Rc<Statement>, usize, Option<Listed>)>,
    portals: BTreeMap<String, (OpenPortal, usize)>,
    bytes: usize,
}

/// Returns a format for each of so many values.
fn expand(formats: Vec<bool>, count: usize) -> Result<Vec<bool>, Error> {
    match formats[..] {
        [] | [_] => Ok(vec![formats == [true]; count]),
        _ if formats.len() == count => Ok(formats),
        _ => {
            Err(violation(format!("bind message has {} formats for {count} values", formats.len())))
        }
    }
}

impl Objects {
    fn admit(&mut self, bytes: usize) -> Result<usize, Error> {
        if self.statements.len() + self.portals.len() >= MAX_OBJECTS
            || self.bytes + bytes > MAX_BYTES
        {
            return Err(Error::new(
                Code::LimitExceeded,
                format!(
                    "a connection may have {MAX_OBJECTS} statements and portals, with {} MiB",
                    MAX_BYTES >> 20
                ),
            ));
        }
        check_growth(self.bytes + bytes, bytes)?;
        self.bytes += bytes;
        Ok(bytes)
    }

    pub(crate) fn statement(&self, name: &str) -> Result<&Rc<Statement>, Error> {
        self.statements.get(name).map(|it| &it.0).ok_or_else(|| {
            Error::new(
                Code::UndefinedStatement,
                format!("prepared statement \"{name}\" does not exist"),
            )
        })
    }

    pub(crate) fn has_portal(&self, name: &str) -> bool {
        self.portals.contains_key(name)
    }

    pub(crate) fn portal(&mut self, name: &str) -> Result<&mut OpenPortal, Error> {
        self.portals.get_mut(name).map(|it| &mut it.0).ok_or_else(|| {
            Error::new(Code::UndefinedPortal, format!("portal \"{name}\" does not exist"))
        })
    }

    pub(crate) fn add_statement(
        &mut self,
        session: &Session,
        name: &str,
        statement: Statement,
    ) -> Result<(), Error> {
        if self.statements.contains_key(name) {
            return Err(Error::new(
                Code::DuplicateStatement,
                format!("prepared statement \"{name}\" already exists"),
            ));
        }
        let bytes = self.admit(name.len() + statement.text().len())?;
        let listed = (!name.is_empty()).then(|| session.list_statement(name, &statement));
        self.statements.insert(name.to_owned(), (Rc::new(statement), bytes, listed));
        Ok(())
    }

    /// Returns a statement with the values of its parameters.
    pub(crate) fn new_portal(
        &self,
        statement: &str,
        formats: Vec<bool>,
        values: &[Option<&[u8]>],
    ) -> Result<Portal, Error> {
        let statement = self.statement(statement)?.clone();
        let count = statement.parameter_types().len();
        if values.len() != count {
            return Err(violation(format!(
                "bind message supplies {} parameters, but the statement requires {count}",
                values.len()
            )));
        }
        let values = values.iter().map(|value| value.map(Bytes::copy_from_slice));
        Ok(Portal::new(statement, values.zip(expand(formats, count)?).collect()))
    }

    pub(crate) fn bind(
        &mut self,
        session: &Session,
        name: &str,
        statement: &str,
        (formats, values): (Vec<bool>, Vec<Option<&[u8]>>),
        result_formats: Vec<bool>,
    ) -> Result<(), Error> {
        if name.is_empty() {
            self.close(true, name);
        }
        if self.portals.contains_key(name) || session.has_cursor(name) {
            return Err(duplicate_cursor(name));
        }
        let portal = self.new_portal(statement, formats, &values)?;
        let statement = &portal.statement;
        let binary_columns = if result_formats.contains(&true) {
            expand(result_formats, statement.columns().map_or(0, |it| it.len()))?
        } else {
            Vec::new()
        };
        let listed = (!name.is_empty()).then(|| session.list_portal(name, statement));
        let listed_bytes = listed.as_ref().map_or(0, |_| name.len() + statement.text().len());
        let value_bytes: usize = values.iter().map(|it| 48 + it.map_or(0, <[u8]>::len)).sum();
        let bytes = self.admit(listed_bytes + value_bytes)?;
        let portal = Portal { binary_columns, ..portal }.for_client(session.settings().encoding);
        self.portals
            .insert(name.to_owned(), (OpenPortal { portal, rest: None, _listed: listed }, bytes));
        Ok(())
    }

    pub(crate) fn keep(&mut self, name: &str, rest: Rest) {
        if let Some((open, _)) = self.portals.get_mut(name) {
            open.rest = Some(rest);
        }
    }

    pub(crate) fn close(&mut self, is_portal: bool, name: &str) {
        self.bytes -= if is_portal {
            self.portals.remove(name).map(|it| it.1)
        } else {
            self.statements.remove(name).map(|it| it.1)
        }
        .unwrap_or(0);
    }

    pub(crate) fn release(&mut self, release: &Release) -> Result<(), Error> {
        match release {
            Release::Statement(Some(name)) => {
                self.statement(name).map(drop).map(|()| self.close(false, name))?;
            }
            Release::Portal(Some(name)) => {
                self.portal(name).map(drop).map(|()| self.close(true, name))?;
            }
            Release::Statement(None) => {
                self.bytes -= self
                    .statements
                    .extract_if(.., |name, _| !name.is_empty())
                    .map(|it| it.1.1)
                    .sum::<usize>();
            }
            Release::Portal(None) => {
                self.bytes -=
                    self.portals.extract_if(.., |_, _| true).map(|it| it.1.1).sum::<usize>();
            }
            Release::All => [Release::Statement(None), Release::Portal(None)]
                .iter()
                .try_for_each(|it| self.release(it))?,
        }
        Ok(())
    }
}
