//! Types, the labels of enums, casts and collations.

use palisade_sql_values::{
    collation::Collation,
    encoding::Encoding,
    error::Result,
    functions::Extension,
    types::{Cast, CastMethod, Category, Coercion, FIRST_OID, Oid, Type, Value},
};

use super::{
    declaration::{
        Databases, NULL, Source, SystemTable, function, no_function, node_tree, system_table,
    },
    keys::CatalogKey,
};
use crate::{
    binder::{Role, show_definition},
    catalog::{Column, DataType, Domain, Object, RANK_STEP, SYSTEM_SCHEMA, builtin::OWNER},
    functions::{DOMAIN_IN, DOMAIN_RECV},
};

pub(super) const TABLES: &[SystemTable] =
    &[PG_TYPE.keyed(&["oid"]), PG_ENUM, PG_CAST, PG_COLLATION.keyed(&["oid"])];

const PG_TYPE: SystemTable = system_table!(1247 pg_type |source|
    for row @ NamedType { declared: DataType { ty, domain, .. }, base, .. } in &types(source)? => {
        oid: Oid = row.declared.oid(),
        typname: Name = &*row.name,
        typnamespace: Oid = row.schema,
        typowner: Oid = OWNER,
        typlen: Int2 = ty.layout().bytes,
        typbyval: Bool = ty.layout().is_passed_by_value(),
        typtype: Char = if base.is_some() { 'd' } else { kind(*ty) },
        typcategory: Char = char::from(category(*ty) as u8),
        typispreferred: Bool = ty.is_preferred() && domain.is_none(),
        typisdefined: Bool = true,
        typdelim: Char = ',',
        typrelid: Oid = if let (Type::Composite(id), None) = (ty, domain) { *id } else { 0 },
        typsubscript: Regproc = no_function(),
        typelem: Oid = element(row.declared).unwrap_or(0),
        typarray: Oid = array(row.declared).map_or(0, DataType::oid),
        typinput: Regproc = if base.is_some() { function(DOMAIN_IN.oid) } else { routine(*ty, 0) },
        typoutput: Regproc = routine(*ty, 1),
        typreceive: Regproc =
            if base.is_some() { function(DOMAIN_RECV.oid) } else { routine(*ty, 2) },
        typsend: Regproc = routine(*ty, 3),
        typmodin: Regproc = no_function(),
        typmodout: Regproc = no_function(),
        typanalyze: Regproc = no_function(),
        typalign: Char = ty.layout().alignment,
        typstorage: Char = ty.layout().storage,
        typnotnull: Bool = base.is_some_and(|base| !base.is_nullable),
        typbasetype: Oid = base.map_or(0, |base| base.data_type().oid()),
        typtypmod: Int4 = base.map_or(-1, |base| base.data_type().shown_modifier().0),
        typndims: Int4 = base.is_some() && ty.is_array(),
        typcollation: Oid = source.collation_of(&Column::of_type("", row.declared)),
        typdefaultbin: NodeTree =
            row.default.as_ref().map(|_| node_tree(row.declared.oid(), "default", 0)),
        typdefault: Text = row.default.as_deref(),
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
        castfunc: Oid =
            if let CastMethod::Function(routine) = cast.method { routine.oid } else { 0 },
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

const PG_COLLATION: SystemTable = SystemTable {
    databases: Databases::Own,
    ..system_table!(3456 pg_collation |source| for collation in collations(source) => {
        oid: Oid = collation.oid(),
        collname: Name = &*collation.name(),
        collnamespace: Oid = SYSTEM_SCHEMA,
        collowner: Oid = OWNER,
        collprovider: Char = provider(collation),
        collisdeterministic: Bool = true,
        collencoding: Int4 = encoding_of(collation),
        collcollate: Text = c_locale(collation),
        collctype: Text = c_locale(collation),
        colliculocale: Text = collation.locale(),
        collversion: Text = collation.locale().and_then(|_| icu_version(source)),
    })
};

fn collations(source: &Source<'_>) -> Vec<Collation> {
    match source.key {
        Some(&CatalogKey::Id(oid)) => Vec::from_iter(Collation::with_oid(oid)),
        _ => Collation::all().collect(),
    }
}

struct NamedType<'a> {
    declared: DataType,
    name: String,
    schema: Oid,
    /// The column `value` of a domain.
    base: Option<&'a Column>,
    /// The text of a domain's default.
    default: Option<String>,
}

impl NamedType<'_> {
    fn new(declared: DataType, name: String, schema: Oid) -> Self {
        Self { declared, name, schema, base: None, default: None }
    }
}

fn types<'a>(source: &'a Source<'_>) -> Result<Vec<NamedType<'a>>> {
    let (namespace, mut all) = (source.namespace, Vec::new());
    let is_wanted = |ty: &Type| source.key.is_none_or(|key| *key == CatalogKey::Id(ty.oid()));
    for ty in Type::builtins().filter(is_wanted) {
        let schema = match Extension::of_type(ty) {
            Some(_) => namespace.schema_of_extension_type(ty),
            None => Some(SYSTEM_SCHEMA),
        };
        all.extend(schema.map(|schema| NamedType::new(ty.into(), ty.name(), schema)));
    }
    for object in source.objects() {
        let Some(declared) = object.as_data_type() else { continue };
        let base = object.domain_value();
        let default = base.and_then(|value| Some((value.default.as_ref()?, Role::Value(value))));
        let default = default.map(|default| show_definition(namespace, object, default, false));
        let own = NamedType::new(declared, object.name.clone(), object.schema);
        all.push(NamedType { base, default: default.transpose()?, ..own });
        let array_name = namespace.catalog.array_name(object);
        all.extend(array(declared).map(|array| NamedType::new(array, array_name, object.schema)));
    }
    Ok(all)
}

fn array(declared: DataType) -> Option<DataType> {
    let ty = declared.ty.array_if_any()?;
    Some(DataType { ty, domain: declared.domain.map(Domain::array), ..declared })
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
fn element(declared: DataType) -> Option<Oid> {
    match declared {
        DataType { domain: Some(domain), .. } => domain.is_array().then(|| domain.id()),
        DataType { ty: Type::Name, .. } => Some(Type::Char.oid()),
        DataType { ty, .. } => ty.element().map(Type::oid),
    }
}

fn routine(ty: Type, position: usize) -> Value {
    ty.declaration()
        .routines
        .get(position)
        .map_or_else(no_function, |routine| function(routine.oid))
}

/// Returns each label of an enum, with the id of the enum and the number by which it sorts.
fn labels(object: &Object) -> impl Iterator<Item = (Oid, f32, &str)> {
    let labels = Vec::from_iter(object.labels().into_iter().flatten());
    let mut numbers: Vec<_> = labels.iter().map(|(rank, _)| sort_order(**rank)).collect();
    if !numbers.is_sorted_by(|a, b| a < b) {
        numbers = (1..=labels.len()).map(|number| number as f32).collect();
    }
    labels.into_iter().zip(numbers).map(|((_, label), number)| (object.id, number, label.as_str()))
}

/// Returns PostgreSQL's number for a rank. Before the first label, it counts down by 1 where the
/// rank is halved.
fn sort_order(rank: u32) -> f32 {
    let halvings = RANK_STEP.ilog2().saturating_sub(rank.max(1).ilog2());
    (rank << halvings) as f32 / RANK_STEP as f32 - halvings as f32
}

/// Returns each cast with its target, except for those of extensions.
fn casts() -> impl Iterator<Item = (Type, &'static Cast)> {
    Type::SCALARS
        .iter()
        .flat_map(|to| to.declaration().casts.iter().map(|cast| (*to, cast)))
        .filter(|(_, cast)| cast.oid != 0)
}

/// Returns the version that the database has recorded.
fn icu_version<'a>(source: &'a Source<'_>) -> Option<&'a str> {
    let properties = source.databases.first()?.properties.as_ref()?;
    Some(&*properties.icu_version).filter(|version| !version.is_empty())
}

fn provider(collation: Collation) -> char {
    match collation {
        Collation::DEFAULT => 'd',
        _ if collation.is_linguistic() => 'i',
        _ => 'c',
    }
}

/// -1 stands for any encoding.
fn encoding_of(collation: Collation) -> i64 {
    match collation {
        Collation::DEFAULT | Collation::C | Collation::POSIX => -1,
        _ if collation.is_linguistic() => -1,
        _ => Encoding::default().number(),
    }
}

/// Returns the locale of the C library that behaves like a collation.
fn c_locale(collation: Collation) -> Option<&'static str> {
    match collation {
        Collation::POSIX => Some("POSIX"),
        _ if collation.is_linguistic() => None,
        _ if collation.is_of_release_4() => collation.rules().map(|_| "C"),
        _ => Some("C.utf8"),
    }
}
