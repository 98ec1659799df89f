//! Enums, composite types and domains.

use palisade_sql_values::error::{Result, unsupported};

use super::{Parser, ast::*};

impl Parser<'_> {
    pub(super) fn create_type(&mut self) -> Result<Ddl> {
        let name = self.name()?;
        if self.eat("as enum") {
            let labels = if self.eat("( )") { Vec::new() } else { self.tuple(Self::literal)? };
            return Ok(Ddl::CreateEnum { name, labels });
        }
        if self.ahead(1) != "(" || !self.eat("as") {
            return unsupported("a range type or a base type");
        }
        let fields = if self.eat("( )") { Vec::new() } else { self.tuple(Self::field)? };
        Ok(Ddl::CreateComposite { name, fields })
    }

    fn field(&mut self) -> Result<ColumnDefinition> {
        let (name, ty) = (self.identifier()?, self.type_name()?);
        let collation = self.after("collate", Self::collation)?;
        Ok(ColumnDefinition {
            name,
            ty,
            is_nullable: None,
            value: None,
            collation,
            has_compression: false,
        })
    }

    pub(super) fn create_domain(&mut self) -> Result<Ddl> {
        let (name, mut constraints) = (self.name()?, Vec::new());
        self.eat("as");
        let value = self.named_column(DOMAIN_VALUE.to_owned(), &mut constraints)?;
        if matches!(value.value, Some(ColumnValue::Generated(_) | ColumnValue::Identity(..))) {
            return unsupported("a generated value of a domain");
        }
        constraints.iter().try_for_each(check_domain_constraint)?;
        Ok(Ddl::CreateDomain { name, value: Box::new(value), constraints })
    }

    /// Parses an action of `ALTER TYPE` about a field. `CASCADE` is only for typed tables.
    pub(super) fn field_change(&mut self) -> Result<TableChange> {
        let verb = self.next();
        self.expect("attribute")?;
        let change = match verb {
            "add" => TableChange::AddColumn {
                column: self.field()?.into(),
                may_exist: false,
                constraints: Vec::new(),
            },
            "drop" => TableChange::Drop {
                may_be_absent: self.eat("if exists"),
                part: Part::Column(self.identifier()?),
                cascades: false,
            },
            _ => {
                let field = self.identifier()?;
                self.eat("set data");
                self.expect("type")?;
                let (name, collation) =
                    (self.type_name()?, self.after("collate", Self::collation)?);
                TableChange::Column(field, ColumnChange::Type { name, collation, using: None })
            }
        };
        self.cascades();
        Ok(change)
    }

    pub(super) fn domain_change(&mut self) -> Result<TableChange> {
        let change = if self.eat("add") {
            let constraint = self.table_constraint()?;
            check_domain_constraint(&constraint)?;
            TableChange::AddConstraint(constraint)
        } else if self.eat("drop constraint") {
            TableChange::Drop {
                may_be_absent: self.eat("if exists"),
                part: Part::Constraint(self.identifier()?),
                cascades: self.cascades(),
            }
        } else if self.eat("validate constraint") {
            TableChange::ValidateConstraint(self.identifier()?)
        } else if let Some(change) = self.default_or_nulls()? {
            TableChange::Column(DOMAIN_VALUE.to_owned(), change)
        } else {
            return self.unexpected();
        };
        Ok(change)
    }
}

fn check_domain_constraint(constraint: &Constraint) -> Result<()> {
    if !matches!(constraint.rule, Rule::Check(_)) {
        fail!(Syntax, "keys and foreign keys are not possible for domains");
    }
    Ok(())
}
