//! A row of a result.

use std::{any::type_name, sync::Arc};

use palisade_sql_values::types::Type;

use super::{error::Error, values::FromSql};

/// A row of a result. The [module](super) has an example.
#[derive(Clone, Debug)]
pub struct Row {
    pub(super) columns: Arc<[(String, Type)]>,
    pub(super) texts: Box<[Option<Box<str>>]>,
}

impl Row {
    /// Returns the names of its columns.
    pub fn columns(&self) -> impl ExactSizeIterator<Item = &str> {
        self.columns.iter().map(|it| &*it.0)
    }

    /// Returns the value of the first column with this name.
    ///
    /// # Errors
    ///
    /// `42703` if there is none, and `42804` if its type does not fit `T`. `22004` for a NULL
    /// unless `T` is an `Option`, and `22003` for a number that `T` can't hold.
    pub fn get<T: FromSql>(&self, name: &str) -> Result<T, Error> {
        match self.columns().position(|it| it == name) {
            Some(index) => self.get_at(index),
            None => Err(Error(error!(UndefinedColumn, "the row has no column \"{name}\""))),
        }
    }

    /// Returns the value of a column. The first one has the index 0.
    ///
    /// # Errors
    ///
    /// As for [`Row::get`].
    pub fn get_at<T: FromSql>(&self, index: usize) -> Result<T, Error> {
        let wanted = type_name::<T>();
        Err(Error(match self.columns.get(index).zip(self.texts.get(index)) {
            None => error!(UndefinedColumn, "the row has no column {index}"),
            Some(((name, ty), _)) if !T::KIND.fits(*ty) => {
                error!(DatatypeMismatch, "column \"{name}\" has type {ty}, which is no {wanted}")
            }
            Some((_, text)) if let Some(value) = T::decode(text.as_deref()) => return Ok(value),
            Some(((name, _), None)) => error!(NullNotAllowed, "column \"{name}\" is null"),
            Some(((name, _), Some(text))) => {
                error!(OutOfRange, "column \"{name}\" is {text}, which is no {wanted}")
            }
        }))
    }
}
