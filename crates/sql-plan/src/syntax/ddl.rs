//! The statements that create, change and drop objects.

use std::rc::Rc;

use palisade_sql_values::{
    error::{Result, unsupported},
    types::parse_bool,
};

use super::{Parser, ast::*};

const KINDS: [(&str, ObjectKind); 9] = [
    ("domain", ObjectKind::Domain),
    ("extension", ObjectKind::Extension),
    ("type", ObjectKind::Type),
    ("database", ObjectKind::Database),
    ("schema", ObjectKind::Schema),
    ("table", ObjectKind::Table),
    ("view", ObjectKind::View),
    ("index", ObjectKind::Index),
    ("sequence", ObjectKind::Sequence),
];

/// The first words of the other kinds of objects.
const OTHER_KINDS: &str = "access aggregate cast collation constraint conversion default \
    event foreign function global group language large local materialized operator \
    owned policy procedural procedure publication recursive role routine rule server statistics \
    subscription system tablespace temp temporary text transform trigger trusted user";

impl Parser<'_> {
    pub(super) fn ddl(&mut self) -> Result<Statement> {
        if let Some(table) = self.attempt(Self::create_table_as)? {
            return Ok(Statement::CreateTableAs(Box::new(table)));
        }
        let (tag, ddl) = self.tag_and_ddl()?;
        Ok(Statement::Ddl(tag, Rc::new(ddl)))
    }

    fn tag_and_ddl(&mut self) -> Result<(String, Ddl)> {
        let (tag, ddl) = match self.next() {
            "reindex" => ("reindex".to_owned(), self.reindex()?),
            "truncate" => ("truncate table".to_owned(), self.truncate()?),
            "vacuum" => ("vacuum".to_owned(), self.maintenance(false)?),
            "analyze" | "analyse" => ("analyze".to_owned(), self.maintenance(true)?),
            "comment" => ("comment".to_owned(), self.comment()?),
            "lock" => ("lock table".to_owned(), self.lock()?),
            "set" => ("set constraints".to_owned(), self.set_constraints()?),
            verb => {
                let replaces = verb == "create" && self.eat("or replace");
                let is_unique = verb == "create" && self.ahead(1) == "index" && self.eat("unique");
                if verb == "create" && matches!(self.ahead(1), "table" | "sequence") {
                    self.eat("unlogged");
                }
                let kind = self.object_kind(verb)?;
                if replaces && kind != ObjectKind::View {
                    return self.unexpected();
                }
                let ddl = match (verb, kind) {
                    ("alter", ObjectKind::Extension) => return unsupported("ALTER EXTENSION"),
                    ("alter", _) => self.alter(kind)?,
                    ("drop", _) => self.drop(kind)?,
                    (_, ObjectKind::Database) => self.create_database()?,
                    (_, ObjectKind::Schema) => self.create_schema()?,
                    (_, ObjectKind::Extension) => self.create_extension()?,
                    (_, ObjectKind::Type) => self.create_type()?,
                    (_, ObjectKind::Domain) => self.create_domain()?,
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
        self.refuse(&tag, &["with", "using", "nulls"])?;
        Ok((tag, ddl))
    }

    fn drop(&mut self, kind: ObjectKind) -> Result<Ddl> {
        let is_concurrent = kind == ObjectKind::Index && self.eat("concurrently");
        let (may_be_absent, names) = (self.eat("if exists"), self.list(Self::name)?);
        // No session keeps a database from being dropped.
        _ = kind == ObjectKind::Database && (self.eat("with ( force )") || self.eat("( force )"));
        Ok(Ddl::Drop { kind, names, may_be_absent, cascades: self.cascades(), is_concurrent })
    }

    fn object_kind(&mut self, verb: &str) -> Result<ObjectKind> {
        if OTHER_KINDS.split(' ').any(|word| word == self.peek()) {
            return unsupported(format!("{verb} {}", self.peek()).to_uppercase());
        }
        self.one_of(&KINDS)
    }

    fn comment(&mut self) -> Result<Ddl> {
        self.expect("on")?;
        self.refuse("COMMENT", &["database"])?;
        let (kind, name, part) =
            if let Some((table, column)) = self.after("column", Self::table_and_column)? {
                (ObjectKind::Table, table, Some(Part::Column(column)))
            } else if let Some(name) = self.after("constraint", Self::identifier)? {
                self.expect("on")?;
                let is_of_domain = !matches!(self.ahead(1), "is" | ".") && self.eat("domain");
                let kind = if is_of_domain { ObjectKind::Domain } else { ObjectKind::Table };
                (kind, self.name()?, Some(Part::Constraint(name)))
            } else {
                (self.object_kind("comment on")?, self.name()?, None)
            };
        self.expect("is")?;
        let text = if self.eat("null") { String::new() } else { self.literal()? };
        Ok(Ddl::Comment { kind, name, part, text })
    }

    fn table_and_column(&mut self) -> Result<(Name, String)> {
        let mut parts = self.dotted()?;
        let Some(column) = parts.pop().filter(|_| !parts.is_empty()) else {
            fail!(Syntax, "column name must be qualified")
        };
        Ok((Self::name_of(parts)?, column))
    }

    fn set_constraints(&mut self) -> Result<Ddl> {
        self.expect("constraints")?;
        let names = if self.eat("all") { Vec::new() } else { self.list(Self::name)? };
        Ok(Ddl::SetConstraints {
            names,
            is_deferred: self.one_of(&[("deferred", true), ("immediate", false)])?,
        })
    }

    /// The modes that conflict with writes are exclusive.
    fn lock(&mut self) -> Result<Ddl> {
        self.eat("table");
        let tables = self.list(Self::table_name)?;
        let weak = ["access share", "row share", "row exclusive"].map(|mode| (mode, false));
        let strong = [
            "share update exclusive",
            "share row exclusive",
            "share",
            "exclusive",
            "access exclusive",
        ];
        let mode = |parser: &mut Self| {
            let is_exclusive =
                parser.one_of(&[&weak[..], &strong.map(|mode| (mode, true))].concat())?;
            parser.expect("mode").map(|()| is_exclusive)
        };
        let is_exclusive = self.after("in", mode)?.unwrap_or(true);
        self.refuse("LOCK", &["nowait"]).map(|()| Ddl::Lock { tables, is_exclusive })
    }

    /// Objects have no owners, so the role of `AUTHORIZATION` is only the default for the name.
    fn create_schema(&mut self) -> Result<Ddl> {
        let may_exist = self.eat("if not exists");
        let name = if self.eat("authorization") {
            let own_roles = ["current_user", "current_role", "session_user"];
            self.refuse("a schema without a name", &own_roles)?;
            self.identifier()?
        } else {
            let name = self.identifier()?;
            self.after("authorization", Self::label)?;
            name
        };
        let mut elements = Vec::new();
        while self.peek() == "create" {
            if matches!(self.ahead(1), "schema" | "database" | "type" | "domain") {
                self.next();
                return self.unexpected();
            }
            elements.push(self.tag_and_ddl()?.1);
        }
        self.refuse("CREATE SCHEMA", &["grant"])?;
        if may_exist && !elements.is_empty() {
            fail!(NotSupported, "CREATE SCHEMA IF NOT EXISTS cannot include schema elements");
        }
        Ok(Ddl::CreateSchema { name, may_exist, elements })
    }

    fn reindex(&mut self) -> Result<Ddl> {
        let mut is_concurrent = false;
        for (option, value) in self.optional_tuple(Self::option)? {
            let is_on = || match value.as_deref().map(str::to_lowercase).as_deref() {
                None | Some("true" | "on" | "1") => Ok(true),
                Some("false" | "off" | "0") => Ok(false),
                Some(_) => fail!(Syntax, "{option} requires a Boolean value"),
            };
            match &*option {
                "concurrently" => is_concurrent = is_on()?,
                "verbose" => _ = is_on()?,
                "tablespace" => return unsupported("TABLESPACE"),
                _ => fail!(Syntax, "unrecognized REINDEX option \"{option}\""),
            }
        }
        let scope = self.one_of(&[
            ("index", ReindexScope::Index),
            ("table", ReindexScope::Table),
            ("schema", ReindexScope::Schema),
            ("database", ReindexScope::Database),
            ("system", ReindexScope::System),
        ])?;
        is_concurrent |= self.eat("concurrently");
        Ok(Ddl::Reindex { scope, name: self.name()?, is_concurrent })
    }

    fn create_extension(&mut self) -> Result<Ddl> {
        let (may_exist, mut version) = (self.eat("if not exists"), None);
        let mut name = Name::from(&*self.identifier()?);
        self.eat("with");
        loop {
            if self.eat("schema") {
                name.schema = Some(self.identifier()?);
            } else if self.eat("version") {
                version = Some(self.option_value()?);
            } else if !self.eat("cascade") {
                return Ok(Ddl::CreateExtension { name, may_exist, version });
            }
        }
    }

    pub(super) fn cascades(&mut self) -> bool {
        !self.eat("restrict") && self.eat("cascade")
    }

    fn truncate(&mut self) -> Result<Ddl> {
        self.eat("table");
        let tables = self.list(Self::table_name)?;
        let restarts_identity = !self.eat("continue identity") && self.eat("restart identity");
        Ok(Ddl::Truncate { tables, restarts_identity, cascades: self.cascades() })
    }

    /// `VACUUM` has no effect, unless it also analyzes.
    fn maintenance(&mut self, mut analyzes: bool) -> Result<Ddl> {
        if self.peek() == "(" {
            let is_analyze = |(name, value): &(String, Option<String>)| {
                matches!(&**name, "analyze" | "analyse")
                    && value.as_deref().is_none_or(|value| parse_bool(value) != Some(false))
            };
            analyzes |= self.tuple(Self::option)?.iter().any(is_analyze);
        }
        loop {
            if self.eat("analyze") || self.eat("analyse") {
                analyzes = true;
            } else if !["full", "freeze", "verbose"].iter().any(|word| self.eat(word)) {
                break;
            }
        }
        let table = |parser: &mut Self| {
            parser.name().and_then(|name| parser.optional_columns().map(|_| name))
        };
        let tables = if self.is_at_end() { Vec::new() } else { self.list(table)? };
        Ok(if analyzes { Ddl::Analyze(tables) } else { Ddl::Hint(tables) })
    }

    fn create_view(&mut self, replaces: bool) -> Result<Ddl> {
        let (name, columns) = (self.name()?, self.optional_columns()?);
        self.refuse("CREATE VIEW", &["with"])?;
        self.expect("as")?;
        Ok(Ddl::CreateView { name, replaces, columns, query: self.with_text(Self::query)?.1 })
    }

    fn create_index(&mut self, is_unique: bool) -> Result<Ddl> {
        let is_concurrent = self.eat("concurrently");
        let may_exist = self.eat("if not exists");
        let name = (may_exist || self.peek() != "on").then(|| self.identifier()).transpose()?;
        self.expect("on")?;
        let table = self.table_name()?;
        if let Some(method) =
            self.after("using", Self::identifier)?.filter(|method| method != "btree")
        {
            return unsupported(format_args!("the index method {method}"));
        }
        let keys = self.tuple(Self::index_key)?;
        let (included, has_equal_nulls) = (self.included()?, self.has_equal_nulls());
        let storage = self.storage_hints()?;
        let options =
            IndexOptions { included, has_equal_nulls, storage, ..IndexOptions::default() };
        self.eat("tablespace pg_default");
        let predicate = self.after("where", Self::expr_text)?;
        Ok(Ddl::CreateIndex(IndexDefinition {
            name,
            may_exist,
            table,
            is_unique,
            is_concurrent,
            keys,
            options,
            predicate,
        }))
    }

    fn index_key(&mut self) -> Result<KeyDefinition> {
        let (_, text) = self.with_text(Self::primary)?;
        let collation = self.after("collate", Self::collation)?;
        let has_class = self.is_at_identifier() && self.peek() != "nulls";
        let operator_class = has_class.then(|| self.name()).transpose()?;
        if let Some(class) = &operator_class
            && self.peek() == "("
        {
            fail!(InvalidParameter, "operator class {class} has no options");
        }
        Ok(KeyDefinition { text, collation, operator_class, direction: self.direction() })
    }

    pub(super) fn sequence_options(&mut self) -> Result<SequenceOptions> {
        let mut options = SequenceOptions::default();
        while self.sequence_option(&mut options)? {}
        Ok(options)
    }

    /// Returns false if no option comes next.
    pub(super) fn sequence_option(&mut self, options: &mut SequenceOptions) -> Result<bool> {
        let number = |parser: &mut Self| {
            _ = parser.eat("with") || parser.eat("by");
            parser.number()
        };
        let is_repeated = match self.peek() {
            _ if self.eat("as") => options.ty.replace(self.type_name()?).is_some(),
            _ if self.eat("sequence name") => options.name.replace(self.name()?).is_some(),
            _ if self.eat("start") => options.start.replace(number(self)?).is_some(),
            _ if self.eat("increment") => options.increment.replace(number(self)?).is_some(),
            _ if self.eat("cache") => options.cache.replace(self.number()?).is_some(),
            _ if self.eat("minvalue") => options.min.replace(Some(self.number()?)).is_some(),
            _ if self.eat("maxvalue") => options.max.replace(Some(self.number()?)).is_some(),
            _ if self.eat("no minvalue") => options.min.replace(None).is_some(),
            _ if self.eat("no maxvalue") => options.max.replace(None).is_some(),
            word if self.eat("cycle") || self.eat("no cycle") => {
                options.cycles.replace(word != "no").is_some()
            }
            _ if self.eat("owned by none") => options.owner.replace(None).is_some(),
            _ if self.eat("owned by") => {
                options.owner.replace(Some(self.table_and_column()?)).is_some()
            }
            _ if self.eat("restart") => {
                options.restart.replace(self.attempt(|parser| Ok(number(parser).ok()))?).is_some()
            }
            _ => return Ok(false),
        };
        if is_repeated {
            fail!(Syntax, "conflicting or redundant options");
        }
        Ok(true)
    }
}
