//! Tables, with their columns and constraints.

use palisade_sql_values::error::{Result, unsupported};

use super::{Parser, ast::*, expressions::Precedence};

const PROPERTIES: [(&str, Property); 9] = [
    ("comments", Property::Comments),
    ("compression", Property::Compression),
    ("constraints", Property::Constraints),
    ("defaults", Property::Defaults),
    ("generated", Property::Generated),
    ("identity", Property::Identity),
    ("indexes", Property::Indexes),
    ("statistics", Property::Statistics),
    ("storage", Property::Storage),
];

impl Parser<'_> {
    /// Parses a `CREATE TABLE` from its beginning on, if its columns are those of a query.
    pub(super) fn create_table_as(&mut self) -> Result<Option<TableFromQuery>> {
        if !self.eat("create table") && !self.eat("create unlogged table") {
            return Ok(None);
        }
        let (may_exist, name) = (self.eat("if not exists"), self.name()?);
        let has_definitions = self.ahead(1) == ")" || !matches!(self.ahead(2), "," | ")");
        if self.peek() == "(" && has_definitions {
            return Ok(None);
        }
        let columns = self.optional_columns()?;
        let storage = self.table_options()?;
        self.expect("as")?;
        let source = if self.eat("execute") {
            self.execute()?
        } else {
            Statement::Query(Box::new(self.query()?))
        };
        let has_data = self.eat("with data") || !self.eat("with no data");
        Ok(Some(TableFromQuery { name, may_exist, columns, storage, source, has_data }))
    }

    pub(super) fn create_table(&mut self) -> Result<Ddl> {
        let (may_exist, name) = (self.eat("if not exists"), self.name()?);
        let (mut columns, mut constraints) = (Vec::new(), Vec::new());
        if !self.eat("( )") {
            self.tuple(|parser| {
                parser.refuse("CREATE TABLE", &["exclude using", "exclude ("])?;
                if parser.eat("like") {
                    columns.push(ColumnSource::Like(parser.like()?));
                } else if parser.is_at_identifier() {
                    columns.push(ColumnSource::Definition(parser.column(&mut constraints)?.into()));
                } else {
                    constraints.push(parser.table_constraint()?);
                }
                Ok(())
            })?;
        }
        let storage = self.table_options()?;
        Ok(Ddl::CreateTable { name, may_exist, columns, constraints, storage })
    }

    /// Of two options for one property, the later one holds.
    fn like(&mut self) -> Result<Like> {
        let (relation, mut included) = (self.name()?, Vec::new());
        while let Some(is_included) = self.choose(&[("including", true), ("excluding", false)]) {
            let named = if self.eat("all") {
                PROPERTIES.map(|(_, property)| property).to_vec()
            } else {
                vec![self.one_of(&PROPERTIES)?]
            };
            included.retain(|property| !named.contains(property));
            if is_included {
                included.extend(named);
            }
        }
        Ok(Like { relation, included })
    }

    /// Parses the clauses behind the columns. Returns the parameters of storage.
    fn table_options(&mut self) -> Result<Vec<String>> {
        if let Some(method) = self.after("using", Self::identifier)?
            && method != "heap"
        {
            return unsupported(format_args!("the table access method {method}"));
        }
        let names_oids = self.eat("without oids") || self.eat("with ( oids = false )");
        let storage = if names_oids { Vec::new() } else { self.storage_hints()? };
        if self.eat("on commit") {
            fail!(InvalidTableDefinition, "ON COMMIT can only be used on temporary tables");
        }
        self.eat("tablespace pg_default");
        Ok(storage)
    }

    pub(super) fn column(&mut self, constraints: &mut Vec<Constraint>) -> Result<ColumnDefinition> {
        let name = self.identifier()?;
        self.named_column(name, constraints)
    }

    /// Parses a column from its type on.
    pub(super) fn named_column(
        &mut self,
        name: String,
        constraints: &mut Vec<Constraint>,
    ) -> Result<ColumnDefinition> {
        let ty = self.type_name()?;
        self.after("storage", Self::label)?;
        let has_compression = self.after("compression", Self::compression)?.is_some();
        let (mut is_nullable, mut value, mut collation) = (None, None, None);
        while !matches!(self.peek(), "," | ")" | ";" | "") {
            let constraint = self.after("constraint", Self::identifier)?;
            if let Some(wanted) = self.choose(&[("null", true), ("not null", false)]) {
                if is_nullable.replace(wanted) == Some(!wanted) {
                    fail!(Syntax, "conflicting NULL/NOT NULL declarations for column \"{name}\"");
                }
            } else if value.is_none() && matches!(self.peek(), "default" | "generated") {
                value = Some(self.column_value()?);
            } else if collation.is_none() && self.eat("collate") {
                collation = Some(self.collation()?);
            } else {
                constraints.push(Constraint {
                    name: constraint,
                    rule: self.rule(Some(&name))?,
                    is_valid: true,
                });
            }
        }
        Ok(ColumnDefinition { name, ty, is_nullable, value, collation, has_compression })
    }

    fn column_value(&mut self) -> Result<ColumnValue> {
        if self.next() == "default" {
            return Ok(ColumnValue::Default(
                self.with_text(|parser| parser.above(Precedence::Is))?.1,
            ));
        }
        match self.after("always as (", Self::expr_text)? {
            Some(text) => self.expect(") stored").map(|()| ColumnValue::Generated(text)),
            None => self
                .identity()
                .map(|(identity, options)| ColumnValue::Identity(identity, options.into())),
        }
    }

    pub(super) fn identity_kind(&mut self) -> Result<Identity> {
        self.one_of(&[("always", Identity::Always), ("by default", Identity::ByDefault)])
    }

    pub(super) fn identity(&mut self) -> Result<(Identity, SequenceOptions)> {
        let identity = self.identity_kind()?;
        self.expect("as identity")?;
        let options = (self.peek() == "(").then(|| self.parenthesized(Self::sequence_options));
        Ok((identity, options.transpose()?.unwrap_or_default()))
    }

    pub(super) fn table_constraint(&mut self) -> Result<Constraint> {
        let (name, rule) = (self.after("constraint", Self::identifier)?, self.rule(None)?);
        if let Rule::Key { .. } = rule {
            self.refuse("a key", &["not valid"])?;
        }
        Ok(Constraint { name, rule, is_valid: !self.eat("not valid") })
    }

    /// A constraint of a column has no list of columns.
    fn rule(&mut self, column: Option<&String>) -> Result<Rule> {
        let columns = |parser: &mut Self| {
            column.map_or_else(|| parser.tuple(Self::identifier), |parser| Ok(vec![parser.clone()]))
        };
        if let Some(text) = self.after("check", |parser| parser.parenthesized(Self::expr_text))? {
            self.refuse("a check", &["no inherit", "not valid no inherit"])?;
            return Ok(Rule::Check(text));
        }
        let Some(is_primary) = self.choose(&[("primary key", true), ("unique", false)]) else {
            if column.is_none() {
                self.expect("foreign key")?;
            }
            return columns(self).and_then(|columns| self.reference(columns)).map(Rule::Foreign);
        };
        let has_equal_nulls = !is_primary && self.has_equal_nulls();
        if column.is_none() {
            self.refuse("a constraint", &["using index"])?;
        }
        let columns = columns(self)?;
        let included = if column.is_none() { self.included()? } else { Vec::new() };
        let storage = self.storage_hints()?;
        self.eat("using index tablespace pg_default");
        self.refuse("a constraint", &["using index tablespace"])?;
        let options =
            IndexOptions { included, has_equal_nulls, storage, deferral: self.deferral()? };
        Ok(Rule::Key { is_primary, columns, options })
    }

    pub(super) fn included(&mut self) -> Result<Vec<String>> {
        Ok(self.after("include", |parser| parser.tuple(Self::identifier))?.unwrap_or_default())
    }

    pub(super) fn has_equal_nulls(&mut self) -> bool {
        !self.eat("nulls distinct") && self.eat("nulls not distinct")
    }

    fn reference(&mut self, columns: Vec<String>) -> Result<Reference> {
        self.expect("references")?;
        let (parent, parent_columns) = (self.name()?, self.optional_columns()?);
        self.refuse("a foreign key", &["match partial"])?;
        let is_full_match = !self.eat("match simple") && self.eat("match full");
        let mut actions = [None; 2];
        while let Some(event) = self.choose(&[("on update", 0), ("on delete", 1)]) {
            if actions[event].replace(self.one_of(&ReferentialAction::ALL)?).is_some() {
                return self.unexpected();
            }
            if self.peek() == "(" {
                return unsupported("a list of columns in a referential action");
            }
        }
        let [on_update, on_delete] = actions.map(Option::unwrap_or_default);
        let options =
            ReferenceOptions { is_full_match, on_update, on_delete, deferral: self.deferral()? };
        Ok(Reference { columns, parent, parent_columns, options })
    }

    pub(super) fn deferral(&mut self) -> Result<Deferral> {
        let abilities = [("deferrable", true), ("not deferrable", false)];
        let before = self.choose(&abilities);
        let is_deferred = !self.eat("initially immediate") && self.eat("initially deferred");
        Ok(match (before.or_else(|| self.choose(&abilities)), is_deferred) {
            (Some(false), true) => fail!(Syntax, "INITIALLY DEFERRED needs DEFERRABLE"),
            (_, true) => Deferral::InitiallyDeferred,
            (Some(true), false) => Deferral::InitiallyImmediate,
            (_, false) => Deferral::NotDeferrable,
        })
    }
}
