//! `ALTER`.

use palisade_sql_values::error::{Result, unsupported};

use super::{Parser, ast::*};

impl Parser<'_> {
    pub(super) fn alter(&mut self, kind: ObjectKind) -> Result<Ddl> {
        if self.eat("all in tablespace") {
            return self.all_in_tablespace();
        }
        let (may_be_absent, name) = (self.eat("if exists"), self.table_name()?);
        if self.after("owner to", Self::label)?.is_some() {
            if self.peek() == "," {
                return unsupported("OWNER TO together with other actions");
            }
            let is_needed =
                !may_be_absent && !matches!(kind, ObjectKind::Database | ObjectKind::Schema);
            return Ok(Ddl::Hint(Vec::from_iter(is_needed.then_some(name))));
        }
        let actions = match kind {
            ObjectKind::Table
                if self.peek() != "rename" && [self.peek(), self.ahead(1)] != ["set", "schema"] =>
            {
                self.list(Self::table_alteration)?
            }
            ObjectKind::Type if self.ahead(1) == "attribute" && self.peek() != "rename" => {
                self.list(|parser| parser.field_change().map(Alteration::Fields))?
            }
            ObjectKind::Database => {
                let (name, change) = (name.to_string(), self.database_change()?);
                return Ok(Ddl::AlterDatabase { name, change });
            }
            _ => vec![self.alteration(kind)?],
        };
        Ok(Ddl::Alter { kind, name, may_be_absent, actions })
    }

    pub(super) fn other_action<T>(&mut self, kind: impl std::fmt::Display) -> Result<T> {
        unsupported(format!("alter {kind} {} {}", self.label()?, self.peek()).to_uppercase())
    }

    fn alteration(&mut self, kind: ObjectKind) -> Result<Alteration> {
        Ok(match kind {
            _ if self.eat("rename to") => Alteration::Rename(self.identifier()?),
            ObjectKind::Index | ObjectKind::Sequence
                if let Some(hint) = self.relation_hint()? =>
            {
                hint
            }
            ObjectKind::Schema | ObjectKind::Index => return self.other_action(kind),
            _ if self.eat("set schema") => Alteration::SetSchema(self.identifier()?),
            ObjectKind::Type if self.eat("rename value") => Alteration::RenameLabel(
                self.literal()?,
                self.expect("to").and_then(|()| self.literal())?,
            ),
            ObjectKind::Type if self.eat("add value") => {
                let (may_exist, label) = (self.eat("if not exists"), self.literal()?);
                let is_after = self.choose(&[("before", false), ("after", true)]);
                let neighbour = is_after.map(|_| self.literal()).transpose()?.zip(is_after);
                Alteration::AddLabel { label, may_exist, neighbour }
            }
            ObjectKind::Table | ObjectKind::View if self.eat("rename") => {
                let part = self.part_kind();
                self.rename_part(part)?
            }
            ObjectKind::Type if self.eat("rename attribute") => {
                let renaming = self.rename_part(Part::Column)?;
                self.cascades();
                renaming
            }
            ObjectKind::Domain if self.eat("rename constraint") => {
                self.rename_part(Part::Constraint)?
            }
            ObjectKind::Domain => Alteration::Domain(self.domain_change()?),
            ObjectKind::Sequence if self.peek() != "set" && !self.is_at_end() => {
                Alteration::Sequence(self.sequence_options()?)
            }
            _ => return self.other_action(kind),
        })
    }

    fn rename_part(&mut self, kind: fn(String) -> Part) -> Result<Alteration> {
        let part = kind(self.identifier()?);
        self.expect("to")?;
        Ok(Alteration::RenamePart(part, self.identifier()?))
    }

    fn table_alteration(&mut self) -> Result<Alteration> {
        if let Some(hint) = self.relation_hint()? {
            return Ok(hint);
        }
        if self.ahead(1) == "constraint" || !self.eat("alter column") && !self.eat("alter") {
            return self.table_change().map(Alteration::Table);
        }
        let column = self.identifier()?;
        if self.column_hint()? {
            return Ok(Alteration::Hint(Some(column)));
        }
        Ok(Alteration::Table(TableChange::Column(column, self.column_change()?)))
    }

    fn part_kind(&mut self) -> fn(String) -> Part {
        if !self.eat("column") && self.eat("constraint") { Part::Constraint } else { Part::Column }
    }

    fn table_change(&mut self) -> Result<TableChange> {
        self.refuse("ALTER TABLE", &["add exclude"])?;
        Ok(if self.eat("add") {
            if !self.eat("column") && !self.is_at_identifier() {
                return self.table_constraint().map(TableChange::AddConstraint);
            }
            let (may_exist, mut constraints) = (self.eat("if not exists"), Vec::new());
            TableChange::AddColumn {
                column: self.column(&mut constraints)?.into(),
                may_exist,
                constraints,
            }
        } else if self.eat("drop") {
            let (part, may_be_absent) = (self.part_kind(), self.eat("if exists"));
            TableChange::Drop {
                part: part(self.identifier()?),
                may_be_absent,
                cascades: self.cascades(),
            }
        } else if self.eat("validate constraint") {
            TableChange::ValidateConstraint(self.identifier()?)
        } else if self.eat("alter constraint") {
            TableChange::SetDeferral(self.identifier()?, self.deferral()?)
        } else {
            return self.other_action("table");
        })
    }

    /// Parses a change that a column and a domain both have, if one comes next.
    pub(super) fn default_or_nulls(&mut self) -> Result<Option<ColumnChange>> {
        Ok(Some(if self.eat("set default") {
            ColumnChange::Default(Some(self.expr_text()?))
        } else if self.eat("drop default") {
            ColumnChange::Default(None)
        } else {
            let is_nullable = self.choose(&[("set not null", false), ("drop not null", true)]);
            return Ok(is_nullable.map(ColumnChange::Nullable));
        }))
    }

    fn column_change(&mut self) -> Result<ColumnChange> {
        Ok(match self.peek() {
            _ if self.eat("type") || self.eat("set data type") => {
                let (name, collation) =
                    (self.type_name()?, self.after("collate", Self::collation)?);
                ColumnChange::Type { name, collation, using: self.after("using", Self::expr_text)? }
            }
            _ if let Some(change) = self.default_or_nulls()? => change,
            _ if self.eat("add generated") => self
                .identity()
                .map(|(identity, options)| ColumnChange::AddIdentity(identity, options))?,
            _ if self.eat("drop identity") => {
                ColumnChange::DropIdentity { may_be_absent: self.eat("if exists") }
            }
            "set" | "restart" => {
                let (mut identity, mut options) = (None, SequenceOptions::default());
                while self.eat("set") || self.peek() == "restart" {
                    if !self.sequence_option(&mut options)? {
                        identity =
                            Some(self.expect("generated").and_then(|()| self.identity_kind())?);
                    }
                }
                ColumnChange::SetIdentity(identity, options)
            }
            _ => return self.other_action("column"),
        })
    }
}
