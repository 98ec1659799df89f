//! Access methods and operator classes. All indexes are ordered, so they are shown as `btree`.

use super::declaration::{SystemTable, no_function, system_table};
use crate::catalog::{
    SYSTEM_SCHEMA,
    builtin::{BTREE, HEAP, OWNER},
    operator_classes::{CLASSES, FAMILIES},
};

pub(super) const TABLES: &[SystemTable] = &[PG_AM, PG_OPCLASS, PG_OPFAMILY];

const PG_AM: SystemTable = system_table!(2601 pg_am |_|
    for (method, kind) in [(HEAP, 't'), (BTREE, 'i')] => {
        oid: Oid = method.oid,
        amname: Name = method.name,
        amhandler: Regproc = no_function(),
        amtype: Char = kind,
    }
);

const PG_OPCLASS: SystemTable = system_table!(2616 pg_opclass |_|
    for class in CLASSES => {
        oid: Oid = class.oid,
        opcmethod: Oid = BTREE.oid,
        opcname: Name = class.name,
        opcnamespace: Oid = SYSTEM_SCHEMA,
        opcowner: Oid = OWNER,
        opcfamily: Oid = class.family,
        opcintype: Oid = class.ty.oid(),
        opcdefault: Bool = class.is_default,
        opckeytype: Oid = 0,
    }
);

const PG_OPFAMILY: SystemTable = system_table!(2753 pg_opfamily |_|
    for (oid, name) in FAMILIES => {
        oid: Oid = *oid,
        opfmethod: Oid = BTREE.oid,
        opfname: Name = *name,
        opfnamespace: Oid = SYSTEM_SCHEMA,
        opfowner: Oid = OWNER,
    }
);
