//! Types, the labels of enums, casts and collations.

use palisade_sql_values::{
    encoding::Encoding,
    types::{Cast, CastMethod, Category, Coercion, FIRST_OID, Oid, Type, Value},
};

use super::declaration::{NULL, Source, SystemTable, function, no_function, system_table};
use crate::{
    catalog::{
        Object, SYSTEM_SCHEMA,
        builtin::{DEFAULT_COLLATION, OWNER, collation_of},
    },
    syntax::ast::COLLATIONS,
};

pub(super) const TABLES: &[SystemTable] = &[PG_TYPE, PG_ENUM, PG_CAST, PG_COLLATION];

const PG_TYPE: SystemTable = system_table!(1247 pg_type |source|
    for NamedType { ty, name, schema } in types(source) => {
        oid: Oid = ty.oid(),
        typname: Name = name,
        typnamespace: Oid = schema,
        typowner: Oid = OWNER,
        typlen: Int2 = ty.layout().bytes,
        typbyval: Bool = ty.layout().is_passed_by_value(),
        typtype: Char = kind(ty),
        typcategory: Char = char::from(category(ty) as u8),
        typispreferred: Bool = ty.is_preferred(),
        typisdefined: Bool = true,
        typdelim: Char = ',',
        typrelid: Oid = if let Type::Composite(id) = ty { id } else { 0 },
        typsubscript: Regproc = no_function(),
        typelem: Oid = element(ty).map_or(0, Type::oid),
        typarray: Oid = ty.array_if_any().map_or(0, Type::oid),
        typinput: Regproc = routine(ty, 0),
        typoutput: Regproc = routine(ty, 1),
        typreceive: Regproc = routine(ty, 2),
        typsend: Regproc = routine(ty, 3),
        typmodin: Regproc = no_function(),
        typmodout: Regproc = no_function(),
        typanalyze: Regproc = no_function(),
        typalign: Char = ty.layout().alignment,
        typstorage: Char = ty.layout().storage,
        typnotnull: Bool = false,
        typbasetype: Oid = 0,
        typtypmod: Int4 = -1,
        typndims: Int4 = 0,
        typcollation: Oid = collation_of(ty),
        typdefaultbin: NodeTree = NULL,
        typdefault: Text = NULL,
        typacl: [Aclitem] = NULL,
    }
);

const PG_ENUM: SystemTable = system_table!(3501 pg_enum |source|
    for (oid, (enum_id, number, label)) in (FIRST_OID..).zip(source.objects().flat_map(labels)) => {
        oid: Oid = oid,
        enumtypid: Oid = enum_id,
        enumsortorder: Float4 = f64::from(number),
        enumlabel: Name = label,
    }
);

const PG_CAST: SystemTable = system_table!(2605 pg_cast |_|
    for (to, cast) in casts() => {
        oid: Oid = cast.oid,
        castsource: Oid = cast.from.oid(),
        casttarget: Oid = to.oid(),
        castfunc: Oid = if let CastMethod::Function(routine) = cast.method { routine.oid } else { 0 },
        castcontext: Char = match cast.coercion {
            Coercion::Implicit => 'i',
            Coercion::Assignment => 'a',
            Coercion::Explicit => 'e',
        },
        castmethod: Char = match cast.method {
            CastMethod::Binary => 'b',
            CastMethod::Function(_) => 'f',
            CastMethod::Text => 'i',
        },
    }
);

const PG_COLLATION: SystemTable = system_table!(3456 pg_collation |_|
    for (name, oid) in COLLATIONS => {
        oid: Oid = oid,
        collname: Name = name,
        collnamespace: Oid = SYSTEM_SCHEMA,
        collowner: Oid = OWNER,
        collprovider: Char = if oid == DEFAULT_COLLATION { 'd' } else { 'c' },
        collisdeterministic: Bool = true,
        collencoding: Int4 = if name == "ucs_basic" { Encoding::default().number() } else { -1 },
        collcollate: Text = locale(name),
        collctype: Text = locale(name),
        colliculocale: Text = NULL,
        collversion: Text = NULL,
    }
);

struct NamedType {
    ty: Type,
    name: String,
    schema: Oid,
}

fn types(source: &Source<'_>) -> Vec<NamedType> {
    let builtin = |ty: Type| NamedType { ty, name: ty.name(), schema: SYSTEM_SCHEMA };
    let mut all: Vec<_> = Type::builtins().map(builtin).collect();
    for object in source.objects() {
        let Some(ty) = object.as_type() else { continue };
        let array = ty.array_if_any().expect("a user's type has an array");
        let array_name = source.namespace.catalog.array_name(object);
        all.push(NamedType { ty, name: object.name.clone(), schema: object.schema });
        all.push(NamedType { ty: array, name: array_name, schema: object.schema });
    }
    all
}

fn category(ty: Type) -> Category {
    if ty.scalar() == Type::Record { Category::Pseudo } else { ty.category() }
}

fn kind(ty: Type) -> char {
    match category(ty) {
        Category::Unknown | Category::Pseudo => 'p',
        Category::Enum => 'e',
        Category::Composite => 'c',
        _ => 'b',
    }
}

/// A name can be subscripted like an array of its bytes.
fn element(ty: Type) -> Option<Type> {
    if ty == Type::Name { Some(Type::Char) } else { ty.element() }
}

fn routine(ty: Type, position: usize) -> Value {
    ty.declaration()
        .routines
        .get(position)
        .map_or_else(no_function, |routine| function(routine.oid))
}

/// Returns each label of an enum, with the id of the enum and its number from 1 on.
fn labels(object: &Object) -> impl Iterator<Item = (Oid, u32, &str)> {
    let labels = object.labels().into_iter().flat_map(|labels| labels.values());
    labels.zip(1..).map(|(label, number)| (object.id, number, label.as_str()))
}

/// Returns each cast with its target.
fn casts() -> impl Iterator<Item = (Type, &'static Cast)> {
    Type::SCALARS.iter().flat_map(|to| to.declaration().casts.iter().map(|cast| (*to, cast)))
}

fn locale(collation: &str) -> Option<&str> {
    match collation {
        "default" => None,
        "POSIX" => Some(collation),
        _ => Some("C"),
    }
}
