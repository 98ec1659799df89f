//! The extensions that a database has, and those that it can have.

use palisade_sql_values::functions::EXTENSIONS;

use super::declaration::{NULL, SystemTable, system_table};
use crate::catalog::builtin::OWNER;

pub(super) const TABLES: &[SystemTable] =
    &[PG_EXTENSION, PG_AVAILABLE_EXTENSIONS, PG_AVAILABLE_EXTENSION_VERSIONS];

const PG_EXTENSION: SystemTable = system_table!(3079 pg_extension |source|
    for (extension, object) in EXTENSIONS.iter().filter_map(|extension| {
        Some((extension, source.namespace.catalog.extension(extension.name)?))
    }) => {
        oid: Oid = object.id,
        extname: Name = extension.name,
        extowner: Oid = OWNER,
        extnamespace: Oid = object.schema,
        extrelocatable: Bool = true,
        extversion: Text = extension.version,
        extconfig: [Oid] = NULL,
        extcondition: [Text] = NULL,
    }
);

const PG_AVAILABLE_EXTENSIONS: SystemTable = system_table!(12081 pg_available_extensions |source|
    for extension in EXTENSIONS => {
        name: Name = extension.name,
        default_version: Text = extension.version,
        installed_version: Text =
            source.namespace.catalog.extension(extension.name).map(|_| extension.version),
        comment: Text = extension.comment,
    }
);

const PG_AVAILABLE_EXTENSION_VERSIONS: SystemTable = system_table!(
    12085 pg_available_extension_versions |source| for extension in EXTENSIONS => {
    name: Name = extension.name,
    version: Text = extension.version,
    installed: Bool = source.namespace.catalog.extension(extension.name).is_some(),
    superuser: Bool = true,
    trusted: Bool = true,
    relocatable: Bool = true,
    schema: Name = NULL,
    requires: [Name] = NULL,
    comment: Text = extension.comment,
});
