//! `CREATE EXTENSION`. The functions are built in, so it only stores that a database has them.

use palisade_sql_plan::{
    catalog::{Body, Item, Object},
    syntax::ast::Name,
};
use palisade_sql_values::{
    error::{Code, Result, unsupported},
    functions::EXTENSIONS,
};

use super::definer::Definer;

impl Definer<'_, '_> {
    /// `name` has the schema for the functions, if the statement has one.
    pub(super) async fn create_extension(
        &mut self,
        name: &Name,
        may_exist: bool,
        version: Option<&str>,
    ) -> Result<()> {
        let Some(extension) = EXTENSIONS.iter().find(|known| known.name == name.name) else {
            return unsupported(format_args!("the extension {}", name.name));
        };
        if let Some(id) = self.transaction.catalog.extension(extension.name).map(|found| found.id) {
            let message = format!("extension \"{}\" already exists", extension.name);
            if !may_exist {
                fail!(DuplicateObject, "{message}");
            }
            return self.skip_existing(id, Code::DuplicateObject, &message);
        }
        if let Some(other) = version.filter(|version| *version != extension.version) {
            return unsupported(format_args!("the version {other} of {}", extension.name));
        }
        let schema = self.schema_for(name, false)?.expect("it may not exist");
        let mut object = Object::new(self.new_id().await?, schema, extension.name, Body::Extension);
        object.comments.insert(Item::Object(object.id), extension.comment.to_owned());
        self.transaction.put_object(object).await
    }
}
