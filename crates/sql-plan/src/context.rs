//! A namespace as the context of values: it gives enums their labels, and OIDs their names.

use std::rc::Rc;

use palisade_sql_values::{
    error::Result,
    keywords::quote_identifier,
    types::{Context, Field, Oid, Style, Type, Value},
};

use crate::{catalog::Namespace, functions, syntax::parse};

impl Context for Namespace {
    fn style(&self) -> &Style {
        &self.style
    }

    fn now_us(&self) -> i64 {
        self.now_us
    }

    fn enum_value(&self, id: Oid, label: &str) -> Result<Value> {
        let mut labels =
            self.catalog.get(id).and_then(|object| object.labels()).into_iter().flatten();
        let Some((rank, _)) = labels.find(|(_, known)| *known == label) else {
            let name = self.type_name(Type::Enum(id), None);
            fail!(InvalidText, "invalid input value for enum {name}: \"{label}\"")
        };
        Ok(Value::Named(*rank, label.into()))
    }

    fn fields(&self, id: Oid) -> Result<Rc<[Field]>> {
        let Some(object) = self.catalog.get(id) else {
            fail!(UndefinedObject, "type with OID {id} does not exist")
        };
        Ok(object.live_columns().map(|(_, column)| column.field()).collect())
    }

    fn object_id(&self, alias: Type, name: &str) -> Result<Oid> {
        match alias {
            Type::Regclass => self.relation(&Self::parse_name(name)?),
            Type::Regnamespace => self.schema(&Self::parse_name(name)?.to_string()),
            Type::Regproc => functions::id_by_name(self, &Self::parse_name(name)?),
            Type::Regtype => {
                let (ty, _) = self.data_type(&parse(name, |parser| parser.type_name())?)?;
                Ok(ty.oid())
            }
            _ => unreachable!("{alias} is no alias of an OID"),
        }
    }

    fn object_name(&self, alias: Type, id: Oid) -> Result<Option<String>> {
        Ok(match alias {
            Type::Regclass => self.shortest_name(id),
            Type::Regnamespace => self.catalog.name(id).map(quote_identifier),
            Type::Regproc => functions::shortest_name(id),
            Type::Regtype => Some(self.type_name(self.type_with_oid(id)?, None)),
            _ => unreachable!("{alias} is no alias of an OID"),
        })
    }
}
