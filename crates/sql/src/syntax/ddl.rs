//! The statements that create, change and drop objects.

use std::rc::Rc;

use super::{Parser, ast::*, expressions::Precedence};
use crate::error::{Result, unsupported};

const KINDS: [(&str, ObjectKind); 6] = [
    ("database", ObjectKind::Database),
    ("schema", ObjectKind::Schema),
    ("table", ObjectKind::Table),
    ("view", ObjectKind::View),
    ("index", ObjectKind::Index),
    ("sequence", ObjectKind::Sequence),
];

/// The first words of the other kinds of objects.
const OTHER_KINDS: &str = "access aggregate cast collation constraint conversion default domain \
    event extension foreign function global group language large local materialized operator \
    owned policy procedure publication recursive role routine rule server statistics \
    subscription system tablespace temp temporary text transform trigger type unlogged user";

impl Parser<'_> {
    pub(super) fn ddl(&mut self) -> Result<Statement> {
        let (tag, ddl) = match self.next() {
            "truncate" => ("truncate table".to_owned(), self.truncate()?),
            "vacuum" => ("vacuum".to_owned(), self.maintenance()?),
            "analyze" | "analyse" => ("analyze".to_owned(), self.maintenance()?),
            verb => {
                let replaces = verb == "create" && self.eat("or replace");
                let is_unique = verb == "create" && self.ahead(1) == "index" && self.eat("unique");
                if OTHER_KINDS.split(' ').any(|word| word == self.peek()) {
                    return unsupported(format!("{verb} {}", self.peek()).to_uppercase());
                }
                let Some(kind) =
                    self.choose(&KINDS).filter(|it| !replaces || *it == ObjectKind::View)
                else {
                    return self.unexpected();
                };
                let ddl = match (verb, kind) {
                    ("alter", _) => self.alter(kind)?,
                    ("drop", _) => Ddl::Drop {
                        kind,
                        may_be_absent: self.eat("if exists"),
                        names: self.list(Self::name)?,
                        cascades: self.cascades(),
                    },
                    (_, ObjectKind::Database) => self.create_database()?,
                    (_, ObjectKind::Schema) => Ddl::CreateSchema {
                        may_exist: self.eat("if not exists"),
                        name: self.identifier()?,
                    },
                    (_, ObjectKind::Table) => self.create_table()?,
                    (_, ObjectKind::View) => self.create_view(replaces)?,
                    (_, ObjectKind::Index) => self.create_index(is_unique)?,
                    (_, ObjectKind::Sequence) => Ddl::CreateSequence {
                        may_exist: self.eat("if not exists"),
                        name: self.name()?,
                        options: self.sequence_options()?,
                    },
                };
                (format!("{verb} {kind}"), ddl)
            }
        };
        let tag = tag.to_uppercase();
        self.refuse(&tag, &["with", "using", "where", "nulls", "not valid"])?;
        Ok(Statement::Ddl(tag, Rc::new(ddl)))
    }

    fn cascades(&mut self) -> bool {
        !self.eat("restrict") && self.eat("cascade")
    }

    fn truncate(&mut self) -> Result<Ddl> {
        self.eat("table");
        let tables = self.list(Self::table_name)?;
        let restarts_identity = !self.eat("continue identity") && self.eat("restart identity");
        // It follows foreign keys, of which there are none.
        self.cascades();
        Ok(Ddl::Truncate { tables, restarts_identity })
    }

    fn maintenance(&mut self) -> Result<Ddl> {
        if self.peek() == "(" {
            self.tuple(Self::option)?;
        }
        while ["full", "freeze", "verbose", "analyze"].iter().any(|word| self.eat(word)) {}
        let table = |it: &mut Self| it.name().and_then(|name| it.optional_columns().map(|_| name));
        Ok(Ddl::Hint(if self.is_at_end() { Vec::new() } else { self.list(table)? }))
    }

    fn create_database(&mut self) -> Result<Ddl> {
        let name = self.identifier()?;
        self.eat("with");
        while !self.is_at_end() {
            let (option, value) = self.option()?;
            match (&*option, &*value.unwrap_or_default().to_lowercase()) {
                ("owner", _)
                | ("template", "template0" | "template1")
                | ("encoding", "utf8" | "utf-8")
                | ("locale" | "lc_collate" | "lc_ctype", "c" | "posix")
                | ("locale_provider", "libc") => {}
                (_, value) => return unsupported(format_args!("a database with {option} {value}")),
            }
        }
        Ok(Ddl::CreateDatabase(name))
    }

    fn create_table(&mut self) -> Result<Ddl> {
        let (may_exist, name) = (self.eat("if not exists"), self.name()?);
        let (mut columns, mut constraints) = (Vec::new(), Vec::new());
        self.refuse("CREATE TABLE", &["as"])?;
        if !self.eat("( )") {
            self.tuple(|it| {
                it.refuse("CREATE TABLE", &["like", "exclude using", "exclude ("])?;
                if it.is_at_identifier() {
                    columns.push(it.column(&mut constraints)?);
                } else {
                    constraints.push(it.table_constraint()?);
                }
                Ok(())
            })?;
        }
        self.storage_hints()?;
        Ok(Ddl::CreateTable { name, may_exist, columns, constraints })
    }

    fn storage_hints(&mut self) -> Result<()> {
        let options = self.after("with", |it| it.tuple(Self::option))?.unwrap_or_default();
        match options.iter().find(|(name, _)| name != "fillfactor" && !name.contains("autovacuum_"))
        {
            Some((name, _)) => unsupported(format_args!("the storage parameter {name}")),
            None => Ok(()),
        }
    }

    fn column(&mut self, constraints: &mut Vec<Constraint>) -> Result<ColumnDefinition> {
        let (name, ty) = (self.identifier()?, self.type_name()?);
        let (mut is_nullable, mut default, mut identity) = (None, None, None);
        while !matches!(self.peek(), "," | ")") {
            let constraint = self.after("constraint", Self::identifier)?;
            let has_default = default.is_some() || identity.is_some();
            if let Some(wanted) = self.choose(&[("null", true), ("not null", false)]) {
                if is_nullable.replace(wanted) == Some(!wanted) {
                    fail!(Syntax, "conflicting NULL/NOT NULL declarations for column \"{name}\"");
                }
            } else if !has_default && self.eat("default") {
                default = Some(self.with_text(|it| it.above(Precedence::Is))?.1);
            } else if !has_default && self.eat("generated") {
                identity = Some(self.identity()?);
            } else if self.after("collate", Self::collation)?.is_none() {
                constraints.push(Constraint {
                    name: constraint,
                    rule: self.rule(|_| Ok(vec![name.clone()]))?,
                });
            }
        }
        Ok(ColumnDefinition { name, ty, is_nullable, default, identity })
    }

    fn identity(&mut self) -> Result<(Identity, SequenceOptions)> {
        if self.eat("always as (") {
            return unsupported("a generated column");
        }
        let Some(identity) =
            self.choose(&[("always", Identity::Always), ("by default", Identity::ByDefault)])
        else {
            return self.unexpected();
        };
        self.expect("as identity")?;
        let options = (self.peek() == "(").then(|| self.parenthesized(Self::sequence_options));
        Ok((identity, options.transpose()?.unwrap_or_default()))
    }

    fn table_constraint(&mut self) -> Result<Constraint> {
        Ok(Constraint {
            name: self.after("constraint", Self::identifier)?,
            rule: self.rule(|it| it.tuple(Self::identifier))?,
        })
    }

    fn rule(&mut self, columns: impl FnOnce(&mut Self) -> Result<Vec<String>>) -> Result<Rule> {
        let Some(is_primary) = self.choose(&[("primary key", true), ("unique", false)]) else {
            self.expect("check")?;
            return Ok(Rule::Check(self.parenthesized(|it| it.with_text(Self::expr))?.1));
        };
        self.refuse("a constraint", &["nulls", "using index"])?;
        let columns = columns(self)?;
        self.storage_hints()?;
        self.eat("not deferrable");
        self.eat("initially immediate");
        Ok(Rule::Key { is_primary, columns })
    }

    fn create_view(&mut self, replaces: bool) -> Result<Ddl> {
        let (name, columns) = (self.name()?, self.optional_columns()?);
        self.refuse("CREATE VIEW", &["with"])?;
        self.expect("as")?;
        Ok(Ddl::CreateView { name, replaces, columns, query: self.with_text(Self::query)?.1 })
    }

    fn create_index(&mut self, is_unique: bool) -> Result<Ddl> {
        let may_exist = self.eat("if not exists");
        let name = (may_exist || self.peek() != "on").then(|| self.identifier()).transpose()?;
        self.expect("on")?;
        let table = self.table_name()?;
        if let Some(method) = self.after("using", Self::identifier)?.filter(|it| it != "btree") {
            return unsupported(format_args!("the index method {method}"));
        }
        let columns = self.tuple(|it| match (it.expr()?, it.direction()) {
            _ if it.is_at_identifier() => unsupported("an operator class"),
            (Expr::Column(mut parts), direction) if parts.len() == 1 => {
                Ok((parts.remove(0), direction))
            }
            _ => unsupported("an index on an expression"),
        })?;
        self.storage_hints()?;
        Ok(Ddl::CreateIndex { name, may_exist, table, is_unique, columns })
    }

    fn sequence_options(&mut self) -> Result<SequenceOptions> {
        let mut options = SequenceOptions::default();
        loop {
            self.refuse("a sequence", &["owned by", "sequence name", "restart"])?;
            let SequenceOptions { ty, start, increment, min, max, cache, cycles } = &mut options;
            let numbers = [
                ("start", start),
                ("increment", increment),
                ("minvalue", min),
                ("maxvalue", max),
                ("cache", cache),
            ];
            if let Some((_, number)) =
                numbers.into_iter().find(|(word, it)| it.is_none() && self.eat(word))
            {
                _ = self.eat("with") || self.eat("by");
                *number = Some(self.number()?);
            } else if self.eat("as") {
                *ty = Some(self.type_name()?);
            } else if self.eat("cycle") {
                *cycles = true;
            } else if !["no minvalue", "no maxvalue", "no cycle"]
                .iter()
                .any(|words| self.eat(words))
            {
                return Ok(options);
            }
        }
    }

    fn alter(&mut self, kind: ObjectKind) -> Result<Ddl> {
        let (may_be_absent, name) = (self.eat("if exists"), self.table_name()?);
        if self.after("owner to", Self::label)?.is_some() {
            let is_needed =
                !may_be_absent && !matches!(kind, ObjectKind::Database | ObjectKind::Schema);
            return Ok(Ddl::Hint(Vec::from_iter(is_needed.then_some(name))));
        }
        let constraints = self.list(|it| match &*it.label()? {
            "add" if it.peek() == "column" || it.is_at_identifier() => {
                unsupported("ALTER TABLE ADD COLUMN")
            }
            "add" if kind == ObjectKind::Table => it.table_constraint(),
            action => unsupported(format!("alter {kind} {action}").to_uppercase()),
        })?;
        Ok(Ddl::AlterTable { name, may_be_absent, constraints })
    }
}
