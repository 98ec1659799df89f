//! Parsed statements, their cached plans, and their parameters.

use std::{
    borrow::Cow,
    cell::{OnceCell, RefCell},
    ops::Range,
    rc::Rc,
};

use bytes::Bytes;
use palisade_sql_plan::{
    binder::{Prepared, bind},
    catalog::Namespace,
    logical::LogicalPlan,
    syntax::{
        ast::{self, Control, Ddl, Movement},
        normalized, parse,
    },
    system::Entry,
};
use palisade_sql_values::{
    encoding::Encoding,
    error::{Error, Field, Result},
    types::{Row, Style, Type, Value},
};

use super::templates::{Instance, statement_bytes};
use crate::{planning::Plans, store::Store};

/// One statement of a text.
#[derive(Debug)]
pub struct Statement {
    /// That of its template, if it has one.
    pub(super) syntax: Rc<ast::Statement>,
    instance: Option<Instance>,
    /// The statement that an `EXECUTE` names.
    pub(super) executed: Option<Rc<Prepared>>,
    text: String,
    /// `None` unless the client has sent the text that the places in the syntax refer to.
    start: Option<Start>,
    normalized: OnceCell<String>,
    /// What the client knows of it, once it is prepared.
    pub(crate) prepared: Option<Rc<LogicalPlan>>,
    cached: RefCell<Option<CachedPlans>>,
}

#[derive(Debug)]
struct CachedPlans {
    namespace: Namespace,
    plans: Rc<Plans>,
    /// The values of the parameters, if these are the plans of a template.
    constants: Row,
}

/// The size of the text before a statement, if a message has several.
#[derive(Clone, Copy, Debug, Default)]
struct Start {
    bytes: usize,
    characters: usize,
}

/// A column of a result.
#[derive(Clone, Copy, Debug)]
pub struct Description<'a> {
    /// Its name.
    pub name: &'a str,
    /// The table or the view whose column it shows unchanged, or 0.
    pub table_oid: u32,
    /// The number of that column, from 1 on, or 0.
    pub column_number: u16,
    /// The OID of its type.
    pub type_oid: u32,
    /// The size of its values, or a negative number if that varies.
    pub bytes: i16,
    /// The modifier of its type, or -1.
    pub modifier: i32,
}

/// Keeps a statement in `pg_prepared_statements`, or a portal in `pg_cursors`, until it is dropped.
#[derive(Debug)]
pub struct Listed(
    #[expect(dead_code, reason = "the session reads it by a weak reference")] pub(super) Rc<Entry>,
);

/// What a statement does with the cursor that it names.
#[derive(Clone, Copy, Debug)]
pub enum CursorUse {
    /// `DECLARE`.
    Declare,
    /// It moves over the next rows.
    Forward {
        /// Their number, at most.
        rows: u64,
        /// True for `FETCH`, and false for `MOVE`.
        returns_rows: bool,
    },
    /// It moves backward.
    Backward,
    /// It moves to a position.
    Jump,
}

/// Returns `None` for a plan without a result.
pub(super) fn describe(plan: &LogicalPlan) -> Option<Vec<Description<'_>>> {
    let columns = plan.columns.as_ref()?;
    assert_eq!(columns.len(), plan.origins.len(), "each column has an origin or none");
    let described = columns.iter().zip(&plan.origins).map(|(column, origin)| Description {
        name: &column.name,
        table_oid: origin.map_or(0, |origin| origin.object),
        column_number: origin.map_or(0, |origin| origin.position as u16 + 1),
        type_oid: column.ty.oid(),
        bytes: column.ty.layout().bytes,
        modifier: column.modifier.0,
    });
    Some(described.collect())
}

impl Statement {
    /// Returns the statements of a text. An empty text has one, whose command tag is empty.
    ///
    /// # Errors
    ///
    /// `42601`, `0A000`, or that of a limit.
    pub fn parse(text: &str) -> Result<Vec<Self>> {
        let mut parsed = parse(text, |it| it.statements())?;
        if parsed.is_empty() {
            parsed.push((ast::Statement::Control("", Control::Nothing), 0..0));
        }
        let mut start = Start::default();
        let statements = parsed.into_iter().map(|(syntax, bytes)| {
            start.characters += text[start.bytes..bytes.start].chars().count();
            start.bytes = bytes.start;
            Self { start: Some(start), ..Self::new(Rc::new(syntax), text[bytes].to_owned()) }
        });
        Ok(statements.collect())
    }

    /// Returns one that lies at some bytes of a message, and has not been parsed by itself.
    pub(super) fn of_instance(instance: Instance, message: &str, bytes: Range<usize>) -> Self {
        let start = Start { bytes: 0, characters: message[..bytes.start].chars().count() };
        let own = Self::new(instance.template.syntax.clone(), message[bytes].to_owned());
        Self { instance: Some(instance), start: Some(start), ..own }
    }

    /// Returns a `FETCH` of the next rows of a cursor.
    pub fn fetch(cursor: &str, max_rows: u64) -> Self {
        let movement = Movement::Rows(max_rows.min(i32::MAX as u64) as i64);
        let syntax = ast::Statement::Fetch(cursor.to_owned(), movement, true);
        Self::new(Rc::new(syntax), "FETCH".to_owned())
    }

    /// Returns the name of the cursor that it declares or moves.
    pub fn cursor_use(&self) -> Option<(&str, CursorUse)> {
        match &*self.syntax {
            ast::Statement::Declare { name, .. } => Some((name, CursorUse::Declare)),
            ast::Statement::Fetch(name, Movement::Rows(rows @ 1..), returns_rows) => {
                Some((name, CursorUse::Forward { rows: *rows as u64, returns_rows: *returns_rows }))
            }
            ast::Statement::Fetch(name, Movement::Rows(rows), _) if *rows < 0 => {
                Some((name, CursorUse::Backward))
            }
            ast::Statement::Fetch(name, ..) => Some((name, CursorUse::Jump)),
            _ => None,
        }
    }

    pub(super) fn new(syntax: Rc<ast::Statement>, text: String) -> Self {
        Self {
            syntax,
            instance: None,
            text,
            start: None,
            normalized: OnceCell::new(),
            executed: None,
            prepared: None,
            cached: RefCell::default(),
        }
    }

    pub(super) fn is_control(&self) -> bool {
        matches!(*self.syntax, ast::Statement::Control(..))
    }

    /// Returns true for a query, an `INSERT`, an `UPDATE` and a `DELETE`.
    pub(super) fn reads_or_writes_rows(&self) -> bool {
        matches!(*self.syntax, ast::Statement::Query(_) | ast::Statement::Write(_))
    }

    /// Returns true if it can run while another statement [pauses](super::paused), or ends that.
    pub(super) fn needs_no_transaction(&self) -> bool {
        self.is_exit()
            || matches!(
                *self.syntax,
                ast::Statement::Fetch(..) | ast::Statement::Control(_, Control::Close(_))
            )
    }

    /// Returns the plan with which it has last run, and the namespace of that.
    pub(super) fn last_plan(&self) -> Option<(Rc<LogicalPlan>, Namespace)> {
        let cached = self.cached.borrow();
        cached.as_ref().map(|own| (own.plans.logical.clone(), own.namespace.clone()))
    }

    /// Returns false for the statements before which PostgreSQL takes no snapshot.
    pub(super) fn is_query(&self) -> bool {
        match &*self.syntax {
            ast::Statement::Show(_) => false,
            ast::Statement::Ddl(_, ddl) => {
                !matches!(**ddl, Ddl::Lock { .. } | Ddl::SetConstraints { .. })
            }
            _ => true,
        }
    }

    pub(super) fn bind(
        &self,
        parameters: Option<&[Type]>,
        namespace: &Namespace,
    ) -> Result<LogicalPlan> {
        let parse_own = |_| parse(&self.text, |parser| parser.statements());
        let own = self.instance.as_ref().map(parse_own).transpose()?;
        let syntax = own.as_ref().map_or(&*self.syntax, |own| &own[0].0);
        bind(syntax, self.executed.as_deref(), parameters, namespace)
            .map_err(|error| self.with_position(error))
    }

    /// The protocol counts characters from the start of the message, and from 1 on.
    fn with_position(&self, mut error: Error) -> Error {
        let position = error.take_offset().zip(self.start).and_then(|(offset, start)| {
            let before = self.text.get(..offset.checked_sub(start.bytes)?)?;
            Some(start.characters + before.chars().count() + 1)
        });
        match position {
            Some(position) => error.with(Field::Position, position),
            None => error,
        }
    }

    /// Binds it with the types of parameters that a client has given. The OID 0 gives none.
    pub(super) fn bind_with_oids(
        &self,
        oids: &[u32],
        namespace: &Namespace,
    ) -> Result<LogicalPlan> {
        let ty = |oid: &u32| {
            if *oid == 0 {
                Ok(Type::Unknown)
            } else {
                namespace.type_with_oid(*oid).map(|declared| declared.ty)
            }
        };
        self.bind(Some(&oids.iter().map(ty).collect::<Result<Vec<_>>>()?), namespace)
    }

    /// Returns its text.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the beginning of its text, without constants and comments.
    pub fn normalized_text(&self) -> &str {
        let shared = self.instance.as_ref().map(|instance| &instance.template.normalized);
        shared.unwrap_or(&self.normalized).get_or_init(|| normalized(&self.text))
    }

    /// Returns about how much memory it takes, with its tree and its plan.
    pub fn bytes(&self) -> usize {
        statement_bytes(&self.text) + self.executed.as_ref().map_or(0, |it| it.bytes)
    }

    /// Returns true for `COPY FROM`.
    pub fn receives_data(&self) -> bool {
        matches!(*self.syntax, ast::Statement::CopyFrom { .. })
    }

    /// Returns the OIDs of the types of its parameters, once it is prepared.
    pub fn parameter_types(&self) -> impl ExactSizeIterator<Item = u32> {
        self.prepared.as_ref().map_or(&[][..], |it| &it.parameters).iter().map(|ty| ty.oid())
    }

    /// Returns the columns of its result, if it is prepared and returns rows.
    pub fn columns(&self) -> Option<Vec<Description<'_>>> {
        let plan = self
            .prepared
            .as_ref()
            .filter(|_| !matches!(*self.syntax, ast::Statement::Declare { .. }))?;
        describe(plan)
    }

    /// Returns true for `COMMIT`, `ROLLBACK` and `ROLLBACK TO`, which a failed transaction accepts.
    pub fn is_exit(&self) -> bool {
        matches!(
            *self.syntax,
            ast::Statement::Control("", _)
                | ast::Statement::Control(_, Control::End { .. } | Control::RollbackTo(_))
        )
    }

    /// Returns true for `COMMIT` and `ROLLBACK`.
    #[deprecated = "the session ends its portals itself"]
    pub fn ends_transaction(&self) -> bool {
        matches!(*self.syntax, ast::Statement::Control(_, Control::End { .. }))
    }

    pub(super) fn set_prepared(&mut self, namespace: Namespace, plan: LogicalPlan, store: &Store) {
        let plans = Rc::new(Plans::new(plan, &namespace, store));
        self.prepared = Some(plans.logical.clone());
        *self.cached.get_mut() = Some(CachedPlans { namespace, plans, constants: Row::new() });
    }

    /// Fails if the client expects other columns.
    pub(super) fn check_columns(&self, plan: &LogicalPlan) -> Result<()> {
        if self.prepared.as_ref().is_some_and(|prepared| !prepared.has_columns_of(plan)) {
            return Err(error!(NotSupported, "cached plan must not change result type")
                .with(Field::Routine, "RevalidateCachedQuery"));
        }
        Ok(())
    }

    /// Returns the cached plans, unless the text may have another meaning by now.
    pub(super) fn plans(&self, namespace: &Namespace, store: &Store) -> Result<Rc<Plans>> {
        if let Some(known) = &*self.cached.borrow()
            && known.namespace.means_the_same(namespace)
        {
            return Ok(known.plans.clone());
        }
        let shared = self.instance.as_ref().and_then(|own| own.plans(namespace, store));
        let (plans, constants) = match shared {
            Some(shared) => shared,
            None => (self.own_plans(namespace, store)?, Row::new()),
        };
        let cached = CachedPlans { namespace: namespace.clone(), plans: plans.clone(), constants };
        *self.cached.borrow_mut() = Some(cached);
        Ok(plans)
    }

    fn own_plans(&self, namespace: &Namespace, store: &Store) -> Result<Rc<Plans>> {
        let plan = self.bind(self.prepared.as_ref().map(|plan| &plan.parameters[..]), namespace)?;
        self.check_columns(&plan)?;
        Ok(Rc::new(Plans::new(plan, namespace, store)))
    }
}

/// A statement with the values of its parameters.
#[derive(Clone, Debug)]
pub struct Portal {
    /// It must be prepared if there are parameters.
    pub statement: Rc<Statement>,
    /// A value for each parameter, or `None` for NULL, with true if it is in the binary format.
    pub parameters: Vec<(Option<Bytes>, bool)>,
    /// For each column of the result, true if it is wanted in the binary format. May be empty.
    pub binary_columns: Vec<bool>,
    /// That of the texts in its parameters and its rows.
    pub encoding: Encoding,
    /// False if its rows have the default formats under any `DateStyle` and the like.
    pub follows_style: bool,
}

impl From<Statement> for Portal {
    fn from(statement: Statement) -> Self {
        Self::new(Rc::new(statement), Vec::new())
    }
}

impl Portal {
    /// Returns one whose result is text in UTF-8, with the default formats.
    pub fn new(statement: Rc<Statement>, parameters: Vec<(Option<Bytes>, bool)>) -> Self {
        Self {
            statement,
            parameters,
            binary_columns: Vec::new(),
            encoding: Encoding::default(),
            follows_style: false,
        }
    }

    /// Returns it for a client of the protocol, which has an encoding and the session's style.
    pub fn for_client(self, encoding: Encoding) -> Self {
        Self { encoding, follows_style: true, ..self }
    }

    /// Returns how its rows are written. Those of a cursor wait for the wishes of each `FETCH`.
    pub(super) fn text_of_rows<'a>(&self, style: &'a Style) -> (Cow<'a, Style>, Encoding) {
        let is_cursor = matches!(*self.statement.syntax, ast::Statement::Declare { .. });
        if self.follows_style && !is_cursor {
            (Cow::Borrowed(style), self.encoding)
        } else {
            (style.with_default_formats(), Encoding::default())
        }
    }

    /// Returns the values for the plans that its statement has returned last.
    pub(super) fn values(&self, types: &[Type], namespace: &Namespace) -> Result<Row> {
        if let (Some(_), Some(cached)) =
            (&self.statement.instance, &*self.statement.cached.borrow())
        {
            return Ok(cached.constants.clone());
        }
        self.parameters
            .iter()
            .zip(types)
            .map(|((bytes, is_binary), &ty)| match bytes {
                None => Ok(Value::Null),
                Some(bytes) if *is_binary => ty.receive_binary(bytes, self.encoding, namespace),
                Some(bytes) => ty.parse_text(&self.encoding.decode(bytes)?, namespace),
            })
            .collect()
    }
}
