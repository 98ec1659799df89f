-- The views of pg_catalog and information_schema, with the columns that PostgreSQL 15 gives them.

CREATE VIEW pg_tables AS
SELECT nspname schemaname, relname tablename, pg_get_userbyid(relowner) tableowner,
  NULL::name tablespace, relhasindex hasindexes, relhasrules hasrules, relhastriggers hastriggers,
  relrowsecurity rowsecurity
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind = 'r';

CREATE VIEW pg_views AS
SELECT nspname schemaname, relname viewname, pg_get_userbyid(relowner) viewowner,
  pg_get_viewdef(c.oid) definition
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind = 'v';

CREATE VIEW pg_indexes AS
SELECT nspname schemaname, c.relname tablename, i.relname indexname, NULL::name tablespace,
  pg_get_indexdef(i.oid) indexdef
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_index ON indrelid = c.oid JOIN
  pg_class i ON i.oid = indexrelid;

CREATE VIEW pg_sequences AS
SELECT nspname schemaname, relname sequencename, pg_get_userbyid(relowner) sequenceowner,
  seqtypid::regtype data_type, seqstart start_value, seqmin min_value, seqmax max_value,
  seqincrement increment_by, seqcycle AS cycle, seqcache cache_size,
  pg_sequence_last_value(c.oid) last_value
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_sequence ON seqrelid = c.oid;

CREATE VIEW information_schema.schemata AS
SELECT current_database() catalog_name, nspname schema_name, pg_get_userbyid(nspowner) schema_owner,
  NULL::name default_character_set_catalog, NULL::name default_character_set_schema,
  NULL::name default_character_set_name, NULL::varchar sql_path
FROM pg_namespace;

CREATE VIEW information_schema.tables AS
SELECT current_database() table_catalog, n.nspname table_schema, c.relname table_name,
  CASE relkind WHEN 'r' THEN 'BASE TABLE' ELSE 'VIEW' END::varchar table_type,
  NULL::name self_referencing_column_name, NULL::varchar reference_generation,
  NULL::name user_defined_type_catalog, NULL::name user_defined_type_schema,
  NULL::name user_defined_type_name,
  CASE WHEN relkind = 'r' THEN 'YES' ELSE 'NO' END::varchar(3) is_insertable_into,
    'NO'::varchar(3) is_typed, NULL::varchar commit_action
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind IN ('r', 'v');

CREATE VIEW information_schema.views AS
SELECT current_database() table_catalog, n.nspname table_schema, c.relname table_name,
  pg_get_viewdef(c.oid)::varchar view_definition, 'NONE'::varchar check_option,
  'NO'::varchar(3) is_updatable, 'NO'::varchar(3) is_insertable_into,
  'NO'::varchar(3) is_trigger_updatable, 'NO'::varchar(3) is_trigger_deletable,
  'NO'::varchar(3) is_trigger_insertable_into
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind = 'v';

CREATE VIEW information_schema.columns AS
SELECT current_database() table_catalog, n.nspname table_schema, c.relname table_name, attname
  column_name, attnum::int ordinal_position,
  CASE attgenerated WHEN '' THEN pg_get_expr(adbin, adrelid) END::varchar column_default,
  CASE WHEN attnotnull OR d.typnotnull THEN 'NO' ELSE 'YES' END::varchar(3) is_nullable,
  CASE WHEN t.typcategory = 'A' THEN 'ARRAY' WHEN u.nspname <> 'pg_catalog' THEN 'USER-DEFINED'
    ELSE format_type(t.oid, NULL) END::varchar data_type,
  information_schema._pg_char_max_length(t.oid, coalesce(d.typtypmod, atttypmod))
    character_maximum_length,
  information_schema._pg_char_octet_length(t.oid, coalesce(d.typtypmod, atttypmod))
    character_octet_length,
  information_schema._pg_numeric_precision(t.oid, coalesce(d.typtypmod, atttypmod))
    numeric_precision,
  information_schema._pg_numeric_precision_radix(t.oid, coalesce(d.typtypmod, atttypmod))
    numeric_precision_radix,
  information_schema._pg_numeric_scale(t.oid, coalesce(d.typtypmod, atttypmod))
    numeric_scale,
  information_schema._pg_datetime_precision(t.oid, coalesce(d.typtypmod, atttypmod))
    datetime_precision,
  NULL::varchar interval_type, NULL::int interval_precision, NULL::name character_set_catalog,
  NULL::name character_set_schema, NULL::name character_set_name,
  CASE WHEN attcollation > 100 THEN current_database() END collation_catalog,
  CASE WHEN attcollation > 100 THEN 'pg_catalog' END::name collation_schema,
  (SELECT collname FROM pg_collation o WHERE o.oid = nullif(attcollation, 100)) collation_name,
  CASE WHEN d.oid IS NOT NULL THEN current_database() END domain_catalog,
  dn.nspname domain_schema, d.typname domain_name,
  current_database() udt_catalog, u.nspname udt_schema, t.typname udt_name,
  NULL::name scope_catalog, NULL::name scope_schema, NULL::name scope_name,
  NULL::int maximum_cardinality, attnum::name dtd_identifier, 'NO'::varchar(3) is_self_referencing,
  CASE WHEN attidentity <> '' THEN 'YES' ELSE 'NO' END::varchar(3) is_identity,
  CASE attidentity WHEN 'a' THEN 'ALWAYS' WHEN 'd' THEN 'BY DEFAULT' END::varchar
    identity_generation,
  seqstart::varchar identity_start, seqincrement::varchar identity_increment, seqmax::varchar
  identity_maximum, seqmin::varchar identity_minimum,
  CASE WHEN seqcycle THEN 'YES' ELSE 'NO' END::varchar(3) identity_cycle,
  CASE attgenerated WHEN '' THEN 'NEVER' ELSE 'ALWAYS' END::varchar is_generated,
  CASE attgenerated WHEN 's' THEN pg_get_expr(adbin, adrelid) END::varchar generation_expression,
  CASE WHEN relkind = 'r' THEN 'YES' ELSE 'NO' END::varchar(3) is_updatable
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_attribute ON attrelid = c.oid
  LEFT JOIN pg_type d ON d.oid = atttypid AND d.typtype = 'd'
  LEFT JOIN pg_namespace dn ON dn.oid = d.typnamespace
  JOIN pg_type t ON t.oid = coalesce(d.typbasetype, atttypid)
  JOIN pg_namespace u ON u.oid = t.typnamespace
  LEFT JOIN pg_attrdef ON adrelid = c.oid AND adnum = attnum
  LEFT JOIN pg_sequence ON seqrelid = CASE WHEN attidentity <> ''
    THEN pg_get_serial_sequence(c.oid::regclass::text, attname)::regclass::oid END
WHERE relkind IN ('r', 'v');

CREATE VIEW information_schema.table_constraints AS
SELECT current_database() constraint_catalog, n.nspname constraint_schema, conname constraint_name,
  current_database() table_catalog, n.nspname table_schema, c.relname table_name,
  CASE contype WHEN 'p' THEN 'PRIMARY KEY' WHEN 'u' THEN 'UNIQUE' WHEN 'f' THEN 'FOREIGN KEY' ELSE
    'CHECK' END::varchar constraint_type,
  CASE WHEN condeferrable THEN 'YES' ELSE 'NO' END::varchar(3) is_deferrable,
  CASE WHEN condeferred THEN 'YES' ELSE 'NO' END::varchar(3) initially_deferred,
  'YES'::varchar(3) enforced,
  (SELECT CASE WHEN indnullsnotdistinct THEN 'NO' ELSE 'YES' END FROM pg_index
    WHERE indexrelid = conindid AND contype = 'u')::varchar(3) nulls_distinct
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace, LATERAL (
  SELECT conname, contype, condeferrable, condeferred, conindid FROM pg_constraint
  WHERE conrelid = c.oid
  UNION ALL
  SELECT concat_ws('_', n.oid, c.oid, attnum, 'not_null')::name, 'c', false, false, 0
  FROM pg_attribute WHERE attrelid = c.oid AND attnotnull) k;

CREATE VIEW information_schema.key_column_usage AS
SELECT current_database() constraint_catalog, n.nspname constraint_schema, conname constraint_name,
  current_database() table_catalog, n.nspname table_schema, c.relname table_name,
  attname column_name, place::int ordinal_position,
  (SELECT array_position(ARRAY(SELECT unnest(indkey)), confkey[place]) FROM pg_index WHERE
    indexrelid = conindid) position_in_unique_constraint
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_constraint ON conrelid = c.oid,
  unnest(conkey) WITH ORDINALITY k (number, place), pg_attribute
WHERE contype <> 'c' AND attrelid = c.oid AND attnum = number;

CREATE VIEW information_schema.constraint_column_usage AS
SELECT current_database() table_catalog, n.nspname table_schema, c.relname table_name, attname
  column_name,
  current_database() constraint_catalog, k.nspname constraint_schema, conname constraint_name
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  JOIN pg_constraint ON c.oid = CASE contype WHEN 'f' THEN confrelid ELSE conrelid END
  JOIN pg_namespace k ON k.oid = connamespace
  JOIN pg_attribute ON attrelid = c.oid AND attnum = ANY (coalesce(confkey, conkey));

CREATE VIEW information_schema.referential_constraints AS
SELECT current_database() constraint_catalog, n.nspname constraint_schema, f.conname
  constraint_name,
  CASE WHEN u.oid IS NOT NULL THEN current_database() END unique_constraint_catalog,
  s.nspname unique_constraint_schema, u.conname unique_constraint_name,
  CASE f.confmatchtype WHEN 'f' THEN 'FULL' ELSE 'NONE' END::varchar match_option,
  CASE f.confupdtype WHEN 'a' THEN 'NO ACTION' WHEN 'r' THEN 'RESTRICT' WHEN 'c' THEN 'CASCADE' WHEN
    'n' THEN 'SET NULL' ELSE 'SET DEFAULT' END::varchar update_rule,
  CASE f.confdeltype WHEN 'a' THEN 'NO ACTION' WHEN 'r' THEN 'RESTRICT' WHEN 'c' THEN 'CASCADE' WHEN
    'n' THEN 'SET NULL' ELSE 'SET DEFAULT' END::varchar delete_rule
FROM pg_constraint f JOIN pg_namespace n ON n.oid = f.connamespace
  LEFT JOIN pg_constraint u ON u.oid = f.conindid LEFT JOIN pg_namespace s ON s.oid = u.connamespace
WHERE f.contype = 'f';

CREATE VIEW information_schema.sequences AS
SELECT current_database() sequence_catalog, nspname sequence_schema, relname sequence_name,
  format_type(seqtypid, NULL)::varchar data_type, 8 * typlen numeric_precision,
  2 numeric_precision_radix, 0 numeric_scale, seqstart::varchar start_value,
  seqmin::varchar minimum_value, seqmax::varchar maximum_value, seqincrement::varchar increment,
  CASE WHEN seqcycle THEN 'YES' ELSE 'NO' END::varchar(3) cycle_option
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_sequence ON seqrelid = c.oid
  JOIN pg_type t ON t.oid = seqtypid
WHERE c.oid NOT IN (SELECT objid FROM pg_depend WHERE deptype = 'i' AND refobjsubid > 0);

CREATE VIEW pg_user AS
SELECT rolname usename, oid usesysid, rolcreatedb usecreatedb, rolsuper usesuper,
  rolreplication userepl, rolbypassrls usebypassrls, rolpassword passwd, rolvaliduntil valuntil,
  rolconfig useconfig
FROM pg_roles WHERE rolcanlogin;

CREATE VIEW pg_group AS
SELECT rolname groname, oid grosysid, '{}'::oid[] grolist FROM pg_roles WHERE NOT rolcanlogin;

CREATE VIEW information_schema.information_schema_catalog_name AS
SELECT current_database() catalog_name;

CREATE VIEW information_schema.enabled_roles AS
SELECT rolname role_name FROM pg_roles;

CREATE VIEW information_schema.collations AS
SELECT current_database() collation_catalog, 'pg_catalog'::name collation_schema,
  collname collation_name, 'NO PAD'::varchar pad_attribute
FROM pg_collation;

CREATE VIEW information_schema.collation_character_set_applicability AS
SELECT collation_catalog, collation_schema, collation_name, NULL::name character_set_catalog,
  NULL::name character_set_schema, getdatabaseencoding() character_set_name
FROM information_schema.collations;

CREATE VIEW information_schema.check_constraints AS
SELECT current_database() constraint_catalog, nspname constraint_schema, conname constraint_name,
  substr(pg_get_constraintdef(k.oid), length('CHECK ') + 1)::varchar check_clause
FROM pg_constraint k JOIN pg_namespace n ON n.oid = connamespace WHERE contype = 'c'
UNION ALL
SELECT current_database(), nspname, concat_ws('_', n.oid, c.oid, attnum, 'not_null')::name,
  attname || ' IS NOT NULL'
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_attribute ON attrelid = c.oid
WHERE attnotnull AND relkind = 'r';

CREATE VIEW information_schema.constraint_table_usage AS
SELECT current_database() table_catalog, n.nspname table_schema, c.relname table_name,
  current_database() constraint_catalog, k.nspname constraint_schema, conname constraint_name
FROM pg_constraint JOIN pg_namespace k ON k.oid = connamespace
  JOIN pg_class c ON c.oid = CASE contype WHEN 'f' THEN confrelid ELSE conrelid END
  JOIN pg_namespace n ON n.oid = relnamespace
WHERE contype <> 'c';

CREATE VIEW information_schema.column_udt_usage AS
SELECT udt_catalog, udt_schema, udt_name, table_catalog, table_schema, table_name, column_name
FROM information_schema.columns;

CREATE VIEW information_schema.view_table_usage AS
SELECT DISTINCT current_database() view_catalog, vn.nspname view_schema, v.relname view_name,
  current_database() table_catalog, tn.nspname table_schema, t.relname table_name
FROM pg_depend JOIN pg_class v ON v.oid = objid JOIN pg_namespace vn ON vn.oid = v.relnamespace
  JOIN pg_class t ON t.oid = refobjid JOIN pg_namespace tn ON tn.oid = t.relnamespace
WHERE classid = 'pg_rewrite'::regclass AND deptype = 'n' AND t.relkind IN ('r', 'v');

CREATE VIEW information_schema.view_column_usage AS
SELECT current_database() view_catalog, vn.nspname view_schema, v.relname view_name,
  current_database() table_catalog, tn.nspname table_schema, t.relname table_name,
  attname column_name
FROM pg_depend JOIN pg_class v ON v.oid = objid JOIN pg_namespace vn ON vn.oid = v.relnamespace
  JOIN pg_class t ON t.oid = refobjid JOIN pg_namespace tn ON tn.oid = t.relnamespace
  JOIN pg_attribute ON attrelid = t.oid AND attnum = refobjsubid
WHERE classid = 'pg_rewrite'::regclass;

CREATE VIEW information_schema.table_privileges AS
SELECT pg_get_userbyid(relowner) grantor, pg_get_userbyid(relowner) grantee,
  current_database() table_catalog, nspname table_schema, relname table_name,
  privilege_type::varchar, 'YES'::varchar(3) is_grantable,
  CASE privilege_type WHEN 'SELECT' THEN 'YES' ELSE 'NO' END::varchar(3) with_hierarchy
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace, aclexplode(acldefault('r', relowner))
WHERE relkind IN ('r', 'v') AND has_table_privilege(c.oid, privilege_type);

CREATE VIEW information_schema.role_table_grants AS
SELECT * FROM information_schema.table_privileges;

CREATE VIEW information_schema.column_privileges AS
SELECT grantor, grantee, table_catalog, table_schema, table_name, column_name, privilege_type,
  is_grantable
FROM information_schema.table_privileges
  JOIN information_schema.columns USING (table_catalog, table_schema, table_name)
WHERE privilege_type IN ('INSERT', 'SELECT', 'UPDATE', 'REFERENCES');

CREATE VIEW information_schema.role_column_grants AS
SELECT * FROM information_schema.column_privileges;

-- A view with `WHERE false` is about objects that Palisade lacks.

CREATE VIEW information_schema.attributes AS
SELECT current_database() udt_catalog, n.nspname udt_schema, relname udt_name,
  attname attribute_name, attnum::int ordinal_position, NULL::varchar attribute_default,
  CASE WHEN t.typnotnull THEN 'NO' ELSE 'YES' END::varchar(3) is_nullable,
  CASE WHEN t.typcategory = 'A' THEN 'ARRAY' WHEN u.nspname <> 'pg_catalog' THEN 'USER-DEFINED'
    ELSE format_type(t.oid, NULL) END::varchar data_type,
  information_schema._pg_char_max_length(t.oid, atttypmod) character_maximum_length,
  information_schema._pg_char_octet_length(t.oid, atttypmod) character_octet_length,
  NULL::name character_set_catalog, NULL::name character_set_schema, NULL::name character_set_name,
  CASE WHEN attcollation > 100 THEN current_database() END collation_catalog,
  CASE WHEN attcollation > 100 THEN 'pg_catalog' END::name collation_schema,
  (SELECT collname FROM pg_collation o WHERE o.oid = nullif(attcollation, 100)) collation_name,
  information_schema._pg_numeric_precision(t.oid, atttypmod) numeric_precision,
  information_schema._pg_numeric_precision_radix(t.oid, atttypmod) numeric_precision_radix,
  information_schema._pg_numeric_scale(t.oid, atttypmod) numeric_scale,
  information_schema._pg_datetime_precision(t.oid, atttypmod) datetime_precision,
  NULL::varchar interval_type, NULL::int interval_precision,
  current_database() attribute_udt_catalog, u.nspname attribute_udt_schema,
  t.typname attribute_udt_name, NULL::name scope_catalog, NULL::name scope_schema,
  NULL::name scope_name, NULL::int maximum_cardinality, attnum::name dtd_identifier,
  'NO'::varchar(3) is_derived_reference_attribute
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_attribute ON attrelid = c.oid
  JOIN pg_type t ON t.oid = atttypid JOIN pg_namespace u ON u.oid = t.typnamespace
WHERE relkind = 'c';

CREATE VIEW information_schema.check_constraint_routine_usage AS
SELECT NULL::name constraint_catalog, NULL::name constraint_schema, NULL::name constraint_name,
  NULL::name specific_catalog, NULL::name specific_schema, NULL::name specific_name
WHERE false;

CREATE VIEW information_schema.column_domain_usage AS
SELECT domain_catalog, domain_schema, domain_name, table_catalog, table_schema, table_name,
  column_name
FROM information_schema.columns WHERE domain_name IS NOT NULL;

CREATE VIEW information_schema.column_options AS
SELECT NULL::name table_catalog, NULL::name table_schema, NULL::name table_name,
  NULL::name column_name, NULL::name option_name, NULL::varchar option_value
WHERE false;

CREATE VIEW information_schema.domain_constraints AS
SELECT current_database() constraint_catalog, nspname constraint_schema, conname constraint_name,
  current_database() domain_catalog, nspname domain_schema, typname domain_name,
  'NO'::varchar(3) is_deferrable, 'NO'::varchar(3) initially_deferred
FROM pg_constraint JOIN pg_type t ON t.oid = contypid JOIN pg_namespace n ON n.oid = typnamespace;

CREATE VIEW information_schema.domain_udt_usage AS
SELECT udt_catalog, udt_schema, udt_name, domain_catalog, domain_schema, domain_name
FROM information_schema.domains;

CREATE VIEW information_schema.foreign_data_wrapper_options AS
SELECT NULL::name foreign_data_wrapper_catalog, NULL::name foreign_data_wrapper_name,
  NULL::name option_name, NULL::varchar option_value
WHERE false;

CREATE VIEW information_schema.foreign_data_wrappers AS
SELECT NULL::name foreign_data_wrapper_catalog, NULL::name foreign_data_wrapper_name,
  NULL::name authorization_identifier, NULL::varchar library_name,
  NULL::varchar foreign_data_wrapper_language
WHERE false;

CREATE VIEW information_schema.foreign_server_options AS
SELECT NULL::name foreign_server_catalog, NULL::name foreign_server_name, NULL::name option_name,
  NULL::varchar option_value
WHERE false;

CREATE VIEW information_schema.foreign_servers AS
SELECT NULL::name foreign_server_catalog, NULL::name foreign_server_name,
  NULL::name foreign_data_wrapper_catalog, NULL::name foreign_data_wrapper_name,
  NULL::varchar foreign_server_type, NULL::varchar foreign_server_version,
  NULL::name authorization_identifier
WHERE false;

CREATE VIEW information_schema.foreign_table_options AS
SELECT NULL::name foreign_table_catalog, NULL::name foreign_table_schema,
  NULL::name foreign_table_name, NULL::name option_name, NULL::varchar option_value
WHERE false;

CREATE VIEW information_schema.foreign_tables AS
SELECT NULL::name foreign_table_catalog, NULL::name foreign_table_schema,
  NULL::name foreign_table_name, NULL::name foreign_server_catalog, NULL::name foreign_server_name
WHERE false;

CREATE VIEW information_schema.routine_column_usage AS
SELECT NULL::name specific_catalog, NULL::name specific_schema, NULL::name specific_name,
  NULL::name routine_catalog, NULL::name routine_schema, NULL::name routine_name,
  NULL::name table_catalog, NULL::name table_schema, NULL::name table_name, NULL::name column_name
WHERE false;

CREATE VIEW information_schema.routine_routine_usage AS
SELECT NULL::name specific_catalog, NULL::name specific_schema, NULL::name specific_name,
  NULL::name routine_catalog, NULL::name routine_schema, NULL::name routine_name
WHERE false;

CREATE VIEW information_schema.routine_sequence_usage AS
SELECT NULL::name specific_catalog, NULL::name specific_schema, NULL::name specific_name,
  NULL::name routine_catalog, NULL::name routine_schema, NULL::name routine_name,
  NULL::name sequence_catalog, NULL::name sequence_schema, NULL::name sequence_name
WHERE false;

CREATE VIEW information_schema.routine_table_usage AS
SELECT NULL::name specific_catalog, NULL::name specific_schema, NULL::name specific_name,
  NULL::name routine_catalog, NULL::name routine_schema, NULL::name routine_name,
  NULL::name table_catalog, NULL::name table_schema, NULL::name table_name
WHERE false;

CREATE VIEW information_schema.transforms AS
SELECT NULL::name udt_catalog, NULL::name udt_schema, NULL::name udt_name,
  NULL::name specific_catalog, NULL::name specific_schema, NULL::name specific_name,
  NULL::name group_name, NULL::varchar transform_type
WHERE false;

CREATE VIEW information_schema.triggered_update_columns AS
SELECT NULL::name trigger_catalog, NULL::name trigger_schema, NULL::name trigger_name,
  NULL::name event_object_catalog, NULL::name event_object_schema, NULL::name event_object_table,
  NULL::name event_object_column
WHERE false;

CREATE VIEW information_schema.triggers AS
SELECT NULL::name trigger_catalog, NULL::name trigger_schema, NULL::name trigger_name,
  NULL::varchar event_manipulation, NULL::name event_object_catalog, NULL::name event_object_schema,
  NULL::name event_object_table, NULL::int action_order, NULL::varchar action_condition,
  NULL::varchar action_statement, NULL::varchar action_orientation, NULL::varchar action_timing,
  NULL::name action_reference_old_table, NULL::name action_reference_new_table,
  NULL::name action_reference_old_row, NULL::name action_reference_new_row,
  NULL::timestamptz(2) created
WHERE false;

CREATE VIEW information_schema.user_defined_types AS
SELECT current_database() user_defined_type_catalog, nspname user_defined_type_schema,
  relname user_defined_type_name, 'STRUCTURED'::varchar user_defined_type_category,
  'YES'::varchar(3) is_instantiable, NULL::varchar(3) is_final, NULL::varchar ordering_form,
  NULL::varchar ordering_category, NULL::name ordering_routine_catalog,
  NULL::name ordering_routine_schema, NULL::name ordering_routine_name,
  NULL::varchar reference_type, NULL::varchar data_type, NULL::int character_maximum_length,
  NULL::int character_octet_length, NULL::name character_set_catalog,
  NULL::name character_set_schema, NULL::name character_set_name, NULL::name collation_catalog,
  NULL::name collation_schema, NULL::name collation_name, NULL::int numeric_precision,
  NULL::int numeric_precision_radix, NULL::int numeric_scale, NULL::int datetime_precision,
  NULL::varchar interval_type, NULL::int interval_precision, NULL::name source_dtd_identifier,
  NULL::name ref_dtd_identifier
FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind = 'c';

CREATE VIEW information_schema.user_mapping_options AS
SELECT NULL::name authorization_identifier, NULL::name foreign_server_catalog,
  NULL::name foreign_server_name, NULL::name option_name, NULL::varchar option_value
WHERE false;

CREATE VIEW information_schema.user_mappings AS
SELECT NULL::name authorization_identifier, NULL::name foreign_server_catalog,
  NULL::name foreign_server_name
WHERE false;

CREATE VIEW information_schema.view_routine_usage AS
SELECT NULL::name table_catalog, NULL::name table_schema, NULL::name table_name,
  NULL::name specific_catalog, NULL::name specific_schema, NULL::name specific_name
WHERE false;

CREATE VIEW information_schema.domains AS
SELECT current_database() domain_catalog, n.nspname domain_schema, d.typname domain_name,
  CASE WHEN t.typcategory = 'A' THEN 'ARRAY' WHEN u.nspname <> 'pg_catalog' THEN 'USER-DEFINED'
    ELSE format_type(t.oid, NULL) END::varchar data_type,
  information_schema._pg_char_max_length(t.oid, d.typtypmod) character_maximum_length,
  information_schema._pg_char_octet_length(t.oid, d.typtypmod) character_octet_length,
  NULL::name character_set_catalog, NULL::name character_set_schema, NULL::name character_set_name,
  CASE WHEN d.typcollation > 100 THEN current_database() END collation_catalog,
  CASE WHEN d.typcollation > 100 THEN 'pg_catalog' END::name collation_schema,
  (SELECT collname FROM pg_collation o WHERE o.oid = nullif(d.typcollation, 100)) collation_name,
  information_schema._pg_numeric_precision(t.oid, d.typtypmod) numeric_precision,
  information_schema._pg_numeric_precision_radix(t.oid, d.typtypmod) numeric_precision_radix,
  information_schema._pg_numeric_scale(t.oid, d.typtypmod) numeric_scale,
  information_schema._pg_datetime_precision(t.oid, d.typtypmod) datetime_precision,
  NULL::varchar interval_type, NULL::int interval_precision,
  d.typdefault::varchar domain_default, current_database() udt_catalog, u.nspname udt_schema,
  t.typname udt_name, NULL::name scope_catalog, NULL::name scope_schema, NULL::name scope_name,
  NULL::int maximum_cardinality, '1'::name dtd_identifier
FROM pg_type d JOIN pg_namespace n ON n.oid = d.typnamespace
  JOIN pg_type t ON t.oid = d.typbasetype JOIN pg_namespace u ON u.oid = t.typnamespace;

CREATE VIEW information_schema.administrable_role_authorizations AS
SELECT NULL::name grantee, NULL::name role_name, NULL::varchar(3) is_grantable
WHERE false;

-- A counter that Palisade does not keep is NULL.
CREATE VIEW pg_stat_all_tables AS
SELECT c.oid relid, nspname schemaname, relname, NULL::bigint seq_scan, NULL::bigint seq_tup_read,
  NULL::bigint idx_scan, NULL::bigint idx_tup_fetch, NULL::bigint n_tup_ins, NULL::bigint n_tup_upd,
  NULL::bigint n_tup_del, NULL::bigint n_tup_hot_upd, NULL::bigint n_live_tup,
  NULL::bigint n_dead_tup, NULL::bigint n_mod_since_analyze, NULL::bigint n_ins_since_vacuum,
  NULL::timestamptz last_vacuum, NULL::timestamptz last_autovacuum, NULL::timestamptz last_analyze,
  NULL::timestamptz last_autoanalyze, NULL::bigint vacuum_count, NULL::bigint autovacuum_count,
  NULL::bigint analyze_count, NULL::bigint autoanalyze_count
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind = 'r';

CREATE VIEW pg_stat_sys_tables AS
SELECT * FROM pg_stat_all_tables WHERE schemaname IN ('pg_catalog', 'information_schema');

CREATE VIEW pg_stat_user_tables AS
SELECT * FROM pg_stat_all_tables WHERE schemaname NOT IN ('pg_catalog', 'information_schema');

CREATE VIEW pg_stat_xact_all_tables AS
SELECT c.oid relid, nspname schemaname, relname, NULL::bigint seq_scan, NULL::bigint seq_tup_read,
  NULL::bigint idx_scan, NULL::bigint idx_tup_fetch, NULL::bigint n_tup_ins, NULL::bigint n_tup_upd,
  NULL::bigint n_tup_del, NULL::bigint n_tup_hot_upd
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind = 'r';

CREATE VIEW pg_stat_xact_sys_tables AS
SELECT * FROM pg_stat_xact_all_tables WHERE schemaname IN ('pg_catalog', 'information_schema');

CREATE VIEW pg_stat_xact_user_tables AS
SELECT * FROM pg_stat_xact_all_tables WHERE schemaname NOT IN ('pg_catalog', 'information_schema');

CREATE VIEW pg_statio_all_tables AS
SELECT c.oid relid, nspname schemaname, relname, NULL::bigint heap_blks_read,
  NULL::bigint heap_blks_hit, NULL::bigint idx_blks_read, NULL::bigint idx_blks_hit,
  NULL::bigint toast_blks_read, NULL::bigint toast_blks_hit, NULL::bigint tidx_blks_read,
  NULL::bigint tidx_blks_hit
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind = 'r';

CREATE VIEW pg_statio_sys_tables AS
SELECT * FROM pg_statio_all_tables WHERE schemaname IN ('pg_catalog', 'information_schema');

CREATE VIEW pg_statio_user_tables AS
SELECT * FROM pg_statio_all_tables WHERE schemaname NOT IN ('pg_catalog', 'information_schema');

CREATE VIEW pg_statio_all_sequences AS
SELECT c.oid relid, nspname schemaname, relname, NULL::bigint blks_read, NULL::bigint blks_hit
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind = 'S';

CREATE VIEW pg_statio_sys_sequences AS
SELECT * FROM pg_statio_all_sequences WHERE schemaname IN ('pg_catalog', 'information_schema');

CREATE VIEW pg_statio_user_sequences AS
SELECT * FROM pg_statio_all_sequences WHERE schemaname NOT IN ('pg_catalog', 'information_schema');

CREATE VIEW pg_stat_all_indexes AS
SELECT t.oid relid, i.oid indexrelid, nspname schemaname, t.relname relname, i.relname indexrelname,
  NULL::bigint idx_scan, NULL::bigint idx_tup_read, NULL::bigint idx_tup_fetch
FROM pg_index JOIN pg_class t ON t.oid = indrelid JOIN pg_class i ON i.oid = indexrelid
  JOIN pg_namespace n ON n.oid = t.relnamespace;

CREATE VIEW pg_stat_sys_indexes AS
SELECT * FROM pg_stat_all_indexes WHERE schemaname IN ('pg_catalog', 'information_schema');

CREATE VIEW pg_stat_user_indexes AS
SELECT * FROM pg_stat_all_indexes WHERE schemaname NOT IN ('pg_catalog', 'information_schema');

CREATE VIEW pg_statio_all_indexes AS
SELECT t.oid relid, i.oid indexrelid, nspname schemaname, t.relname relname, i.relname indexrelname,
  NULL::bigint idx_blks_read, NULL::bigint idx_blks_hit
FROM pg_index JOIN pg_class t ON t.oid = indrelid JOIN pg_class i ON i.oid = indexrelid
  JOIN pg_namespace n ON n.oid = t.relnamespace;

CREATE VIEW pg_statio_sys_indexes AS
SELECT * FROM pg_statio_all_indexes WHERE schemaname IN ('pg_catalog', 'information_schema');

CREATE VIEW pg_statio_user_indexes AS
SELECT * FROM pg_statio_all_indexes WHERE schemaname NOT IN ('pg_catalog', 'information_schema');

CREATE VIEW pg_stat_database AS
SELECT oid datid, datname,
  CASE WHEN has_database_privilege(oid, 'connect')
    THEN (SELECT count(*) FROM pg_stat_activity WHERE datid = pg_database.oid)::int END numbackends,
  NULL::bigint xact_commit,
  NULL::bigint xact_rollback, NULL::bigint blks_read, NULL::bigint blks_hit,
  NULL::bigint tup_returned, NULL::bigint tup_fetched, NULL::bigint tup_inserted,
  NULL::bigint tup_updated, NULL::bigint tup_deleted, NULL::bigint conflicts,
  NULL::bigint temp_files, NULL::bigint temp_bytes, NULL::bigint deadlocks,
  NULL::bigint checksum_failures, NULL::timestamptz checksum_last_failure,
  NULL::float8 blk_read_time, NULL::float8 blk_write_time, NULL::float8 session_time,
  NULL::float8 active_time, NULL::float8 idle_in_transaction_time, NULL::bigint sessions,
  NULL::bigint sessions_abandoned, NULL::bigint sessions_fatal, NULL::bigint sessions_killed,
  NULL::timestamptz stats_reset
FROM pg_database;

CREATE VIEW pg_stat_database_conflicts AS
SELECT oid datid, datname, NULL::bigint confl_tablespace, NULL::bigint confl_lock,
  NULL::bigint confl_snapshot, NULL::bigint confl_bufferpin, NULL::bigint confl_deadlock
FROM pg_database;

CREATE VIEW pg_stat_bgwriter AS
SELECT 0::bigint checkpoints_timed, 0::bigint checkpoints_req,
  0::float8 checkpoint_write_time, 0::float8 checkpoint_sync_time,
  0::bigint buffers_checkpoint, 0::bigint buffers_clean, 0::bigint maxwritten_clean,
  0::bigint buffers_backend, 0::bigint buffers_backend_fsync, 0::bigint buffers_alloc,
  'epoch'::timestamptz stats_reset;

CREATE VIEW pg_stat_archiver AS
SELECT NULL::bigint archived_count, NULL::text last_archived_wal,
  NULL::timestamptz last_archived_time, NULL::bigint failed_count, NULL::text last_failed_wal,
  NULL::timestamptz last_failed_time, NULL::timestamptz stats_reset;

CREATE VIEW pg_stat_wal AS
SELECT NULL::bigint wal_records, NULL::bigint wal_fpi, NULL::numeric wal_bytes,
  NULL::bigint wal_buffers_full, NULL::bigint wal_write, NULL::bigint wal_sync,
  NULL::float8 wal_write_time, NULL::float8 wal_sync_time, NULL::timestamptz stats_reset;

CREATE VIEW pg_stat_progress_analyze AS
SELECT NULL::int pid, NULL::oid datid, NULL::name datname, NULL::oid relid, NULL::text phase,
  NULL::bigint sample_blks_total, NULL::bigint sample_blks_scanned, NULL::bigint ext_stats_total,
  NULL::bigint ext_stats_computed, NULL::bigint child_tables_total, NULL::bigint child_tables_done,
  NULL::oid current_child_table_relid
WHERE false;

CREATE VIEW pg_stat_progress_basebackup AS
SELECT NULL::int pid, NULL::text phase, NULL::bigint backup_total, NULL::bigint backup_streamed,
  NULL::bigint tablespaces_total, NULL::bigint tablespaces_streamed
WHERE false;

CREATE VIEW pg_stat_progress_cluster AS
SELECT NULL::int pid, NULL::oid datid, NULL::name datname, NULL::oid relid, NULL::text command,
  NULL::text phase, NULL::oid cluster_index_relid, NULL::bigint heap_tuples_scanned,
  NULL::bigint heap_tuples_written, NULL::bigint heap_blks_total, NULL::bigint heap_blks_scanned,
  NULL::bigint index_rebuild_count
WHERE false;

CREATE VIEW pg_stat_progress_vacuum AS
SELECT NULL::int pid, NULL::oid datid, NULL::name datname, NULL::oid relid, NULL::text phase,
  NULL::bigint heap_blks_total, NULL::bigint heap_blks_scanned, NULL::bigint heap_blks_vacuumed,
  NULL::bigint index_vacuum_count, NULL::bigint max_dead_tuples, NULL::bigint num_dead_tuples
WHERE false;

CREATE VIEW pg_stat_user_functions AS
SELECT NULL::oid funcid, NULL::name schemaname, NULL::name funcname, NULL::bigint calls,
  NULL::float8 total_time, NULL::float8 self_time
WHERE false;

CREATE VIEW pg_stat_xact_user_functions AS
SELECT NULL::oid funcid, NULL::name schemaname, NULL::name funcname, NULL::bigint calls,
  NULL::float8 total_time, NULL::float8 self_time
WHERE false;

CREATE VIEW pg_stat_subscription_stats AS
SELECT NULL::oid subid, NULL::name subname, NULL::bigint apply_error_count,
  NULL::bigint sync_error_count, NULL::timestamptz stats_reset
WHERE false;

CREATE VIEW pg_stat_replication_slots AS
SELECT NULL::text slot_name, NULL::bigint spill_txns, NULL::bigint spill_count,
  NULL::bigint spill_bytes, NULL::bigint stream_txns, NULL::bigint stream_count,
  NULL::bigint stream_bytes, NULL::bigint total_txns, NULL::bigint total_bytes,
  NULL::timestamptz stats_reset
WHERE false;

CREATE VIEW pg_stat_slru AS
SELECT NULL::text name, NULL::bigint blks_zeroed, NULL::bigint blks_hit, NULL::bigint blks_read,
  NULL::bigint blks_written, NULL::bigint blks_exists, NULL::bigint flushes, NULL::bigint truncates,
  NULL::timestamptz stats_reset
WHERE false;

CREATE VIEW information_schema.routines AS
SELECT current_database() specific_catalog, nspname specific_schema,
  (proname || '_' || p.oid)::name specific_name, current_database() routine_catalog,
  nspname routine_schema, proname routine_name,
  CASE prokind WHEN 'f' THEN 'FUNCTION' END::varchar routine_type, NULL::name module_catalog,
  NULL::name module_schema, NULL::name module_name, NULL::name udt_catalog, NULL::name udt_schema,
  NULL::name udt_name,
  CASE typcategory WHEN 'A' THEN 'ARRAY' ELSE format_type(t.oid, NULL) END::varchar data_type,
  NULL::int character_maximum_length, NULL::int character_octet_length,
  NULL::name character_set_catalog, NULL::name character_set_schema, NULL::name character_set_name,
  NULL::name collation_catalog, NULL::name collation_schema, NULL::name collation_name,
  NULL::int numeric_precision, NULL::int numeric_precision_radix, NULL::int numeric_scale,
  NULL::int datetime_precision, NULL::varchar interval_type, NULL::int interval_precision,
  current_database() type_udt_catalog, 'pg_catalog'::name type_udt_schema, typname type_udt_name,
  NULL::name scope_catalog, NULL::name scope_schema, NULL::name scope_name,
  NULL::int maximum_cardinality, '0'::name dtd_identifier, 'EXTERNAL'::varchar routine_body,
  prosrc::varchar routine_definition, NULL::varchar external_name,
  'INTERNAL'::varchar external_language, 'GENERAL'::varchar parameter_style,
  CASE provolatile WHEN 'i' THEN 'YES' ELSE 'NO' END::varchar(3) is_deterministic,
  'MODIFIES'::varchar sql_data_access,
  CASE WHEN proisstrict THEN 'YES' ELSE 'NO' END::varchar(3) is_null_call, NULL::varchar sql_path,
  'YES'::varchar(3) schema_level_routine, 0 max_dynamic_result_sets,
  NULL::varchar(3) is_user_defined_cast, NULL::varchar(3) is_implicitly_invocable,
  'INVOKER'::varchar security_type, NULL::name to_sql_specific_catalog,
  NULL::name to_sql_specific_schema, NULL::name to_sql_specific_name, 'NO'::varchar(3) as_locator,
  NULL::timestamp(2) with time zone created, NULL::timestamp(2) with time zone last_altered,
  NULL::varchar(3) new_savepoint_level, 'NO'::varchar(3) is_udt_dependent,
  NULL::varchar result_cast_from_data_type, NULL::varchar(3) result_cast_as_locator,
  NULL::int result_cast_char_max_length, NULL::int result_cast_char_octet_length,
  NULL::name result_cast_char_set_catalog, NULL::name result_cast_char_set_schema,
  NULL::name result_cast_char_set_name, NULL::name result_cast_collation_catalog,
  NULL::name result_cast_collation_schema, NULL::name result_cast_collation_name,
  NULL::int result_cast_numeric_precision, NULL::int result_cast_numeric_precision_radix,
  NULL::int result_cast_numeric_scale, NULL::int result_cast_datetime_precision,
  NULL::varchar result_cast_interval_type, NULL::int result_cast_interval_precision,
  NULL::name result_cast_type_udt_catalog, NULL::name result_cast_type_udt_schema,
  NULL::name result_cast_type_udt_name, NULL::name result_cast_scope_catalog,
  NULL::name result_cast_scope_schema, NULL::name result_cast_scope_name,
  NULL::int result_cast_maximum_cardinality, NULL::name result_cast_dtd_identifier
FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace JOIN pg_type t ON t.oid = prorettype;

CREATE VIEW information_schema.parameters AS
SELECT current_database() specific_catalog, nspname specific_schema,
  (proname || '_' || p.oid)::name specific_name, number::int ordinal_position,
  CASE proargmodes[number] WHEN 'o' THEN 'OUT' ELSE 'IN' END::varchar parameter_mode,
  'NO'::varchar(3) is_result, 'NO'::varchar(3) as_locator,
  nullif(proargnames[number], '')::name parameter_name,
  CASE typcategory WHEN 'A' THEN 'ARRAY' ELSE format_type(t.oid, NULL) END::varchar data_type,
  NULL::int character_maximum_length, NULL::int character_octet_length,
  NULL::name character_set_catalog, NULL::name character_set_schema, NULL::name character_set_name,
  NULL::name collation_catalog, NULL::name collation_schema, NULL::name collation_name,
  NULL::int numeric_precision, NULL::int numeric_precision_radix, NULL::int numeric_scale,
  NULL::int datetime_precision, NULL::varchar interval_type, NULL::int interval_precision,
  current_database() udt_catalog, 'pg_catalog'::name udt_schema, typname udt_name,
  NULL::name scope_catalog, NULL::name scope_schema, NULL::name scope_name,
  NULL::int maximum_cardinality, number::text::name dtd_identifier, NULL::varchar parameter_default
FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
  CROSS JOIN unnest(coalesce(proallargtypes, proargtypes::oid[])) WITH ORDINALITY a (type, number)
  JOIN pg_type t ON t.oid = a.type;

CREATE VIEW information_schema.character_sets AS
SELECT NULL::name character_set_catalog, NULL::name character_set_schema,
  'UTF8'::name character_set_name, 'UCS'::name character_repertoire, 'UTF8'::name form_of_use,
  current_database() default_collate_catalog, 'pg_catalog'::name default_collate_schema,
  'C'::name default_collate_name;

CREATE VIEW information_schema.applicable_roles AS
SELECT current_user grantee, 'pg_database_owner'::name role_name, 'NO'::varchar(3) is_grantable;

-- A role of the catalog has no password: its user logs in with a token.

CREATE VIEW pg_authid AS
SELECT oid, rolname, rolsuper, rolinherit, rolcreaterole, rolcreatedb, rolcanlogin, rolreplication,
  rolbypassrls, rolconnlimit, NULL::text rolpassword, rolvaliduntil
FROM pg_roles;

CREATE VIEW pg_shadow AS
SELECT usename, usesysid, usecreatedb, usesuper, userepl, usebypassrls, NULL::text passwd, valuntil,
  useconfig
FROM pg_user;

CREATE VIEW information_schema.column_column_usage AS
SELECT current_database() table_catalog, nspname table_schema, relname table_name,
  used.attname column_name, generated.attname dependent_column
FROM pg_attrdef d JOIN pg_class c ON c.oid = adrelid JOIN pg_namespace n ON n.oid = relnamespace
  JOIN pg_attribute generated ON (generated.attrelid, generated.attnum) = (adrelid, adnum)
  JOIN pg_depend ON classid = 'pg_attrdef'::regclass AND objid = d.oid AND refobjid = adrelid
  JOIN pg_attribute used ON (used.attrelid, used.attnum) = (adrelid, refobjsubid)
WHERE used.attnum <> adnum;

CREATE VIEW information_schema.data_type_privileges AS
SELECT table_catalog object_catalog, table_schema object_schema, table_name object_name,
  'TABLE'::varchar object_type, dtd_identifier
FROM information_schema.columns
UNION ALL SELECT udt_catalog, udt_schema, udt_name, 'USER-DEFINED TYPE', dtd_identifier
FROM information_schema.attributes
UNION ALL SELECT domain_catalog, domain_schema, domain_name, 'DOMAIN', dtd_identifier
FROM information_schema.domains
UNION ALL SELECT specific_catalog, specific_schema, specific_name, 'ROUTINE', dtd_identifier
FROM information_schema.parameters
UNION ALL SELECT specific_catalog, specific_schema, specific_name, 'ROUTINE', dtd_identifier
FROM information_schema.routines;

CREATE VIEW information_schema.element_types AS
SELECT current_database() object_catalog, n.nspname object_schema, object_name,
  object_type::varchar, place::name collection_type_identifier,
  CASE en.nspname WHEN 'pg_catalog' THEN format_type(e.oid, NULL) ELSE 'USER-DEFINED' END::varchar
    data_type,
  NULL::int character_maximum_length, NULL::int character_octet_length,
  NULL::name character_set_catalog, NULL::name character_set_schema, NULL::name character_set_name,
  NULL::name collation_catalog, NULL::name collation_schema, NULL::name collation_name,
  NULL::int numeric_precision, NULL::int numeric_precision_radix, NULL::int numeric_scale,
  NULL::int datetime_precision, NULL::varchar interval_type, NULL::int interval_precision,
  NULL::varchar domain_default, current_database() udt_catalog, en.nspname udt_schema,
  e.typname udt_name, NULL::name scope_catalog, NULL::name scope_schema, NULL::name scope_name,
  NULL::int maximum_cardinality, ('a' || place)::name dtd_identifier
FROM (
  SELECT relnamespace, relname, CASE relkind WHEN 'c' THEN 'USER-DEFINED TYPE' ELSE 'TABLE' END,
    attnum::int8, atttypid
  FROM pg_class c JOIN pg_attribute ON attrelid = c.oid WHERE relkind IN ('r', 'v', 'c')
  UNION ALL SELECT typnamespace, typname, 'DOMAIN', 1, typbasetype FROM pg_type
  UNION ALL SELECT pronamespace, (proname || '_' || oid)::name, 'ROUTINE', number - 1, type
  FROM pg_proc,
    unnest(prorettype || coalesce(proallargtypes, proargtypes::oid[]))
      WITH ORDINALITY a (type, number)
) typed (schema, object_name, object_type, place, type)
  JOIN pg_namespace n ON n.oid = schema JOIN pg_type t ON t.oid = type AND t.typlen = -1
  JOIN pg_type e ON e.oid = t.typelem JOIN pg_namespace en ON en.oid = e.typnamespace;

CREATE VIEW information_schema.routine_privileges AS
SELECT current_user grantor, grantee, specific_catalog, specific_schema, specific_name,
  routine_catalog, routine_schema, routine_name, 'EXECUTE'::varchar privilege_type,
  is_grantable::varchar(3)
FROM information_schema.routines,
  (VALUES (current_user, 'YES'), ('PUBLIC', 'NO')) rights (grantee, is_grantable);

CREATE VIEW information_schema.role_routine_grants AS
SELECT * FROM information_schema.routine_privileges;

CREATE VIEW information_schema.udt_privileges AS
SELECT current_user grantor, grantee, current_database() udt_catalog, nspname udt_schema,
  typname udt_name, 'TYPE USAGE'::varchar privilege_type, is_grantable::varchar(3)
FROM pg_type JOIN pg_namespace n ON n.oid = typnamespace,
  (VALUES (current_user, 'YES'), ('PUBLIC', 'NO')) rights (grantee, is_grantable)
WHERE typtype = 'c';

CREATE VIEW information_schema.role_udt_grants AS
SELECT * FROM information_schema.udt_privileges;

CREATE VIEW information_schema.usage_privileges AS
SELECT current_user grantor, grantee::name, current_database() object_catalog, object_schema,
  object_name, object_type::varchar, 'USAGE'::varchar privilege_type,
  CASE grantee WHEN 'PUBLIC' THEN 'NO' ELSE 'YES' END::varchar(3) is_grantable
FROM (
  SELECT 'PUBLIC', collation_schema, collation_name, 'COLLATION' FROM information_schema.collations
  UNION ALL SELECT unnest(ARRAY[current_user::text, 'PUBLIC']), domain_schema, domain_name, 'DOMAIN'
  FROM information_schema.domains
  UNION ALL SELECT current_user, sequence_schema, sequence_name, 'SEQUENCE'
  FROM information_schema.sequences
) rights (grantee, object_schema, object_name, object_type);

CREATE VIEW information_schema.role_usage_grants AS
SELECT * FROM information_schema.usage_privileges;

CREATE VIEW information_schema.sql_parts AS
SELECT column1::varchar feature_id, column2::varchar feature_name, 'NO'::varchar(3) is_supported,
  NULL::varchar is_verified_by, NULL::varchar comments
FROM (VALUES (1, 'Framework (SQL/Framework)'), (2, 'Foundation (SQL/Foundation)'),
  (3, 'Call-Level Interface (SQL/CLI)'), (4, 'Persistent Stored Modules (SQL/PSM)'),
  (9, 'Management of External Data (SQL/MED)'), (10, 'Object Language Bindings (SQL/OLB)'),
  (11, 'Information and Definition Schema (SQL/Schemata)'),
  (13, 'Routines and Types Using the Java Programming Language (SQL/JRT)'),
  (14, 'XML-Related Specifications (SQL/XML)'), (15, 'Multi-Dimensional Arrays (SQL/MDA)')) parts;

CREATE VIEW information_schema.sql_sizing AS
SELECT column1 sizing_id, ('MAXIMUM ' || column2)::varchar sizing_name, column3 supported_value,
  NULL::varchar comments
FROM (VALUES (0, 'DRIVER CONNECTIONS', NULL), (1, 'CONCURRENT ACTIVITIES', 0),
  (30, 'COLUMN NAME LENGTH', 63), (31, 'CURSOR NAME LENGTH', 63), (32, 'SCHEMA NAME LENGTH', 63),
  (34, 'CATALOG NAME LENGTH', 63), (35, 'TABLE NAME LENGTH', 63), (97, 'COLUMNS IN GROUP BY', 0),
  (99, 'COLUMNS IN ORDER BY', 0), (100, 'COLUMNS IN SELECT', 1600), (101, 'COLUMNS IN TABLE', 1600),
  (106, 'TABLES IN SELECT', 2000), (107, 'USER NAME LENGTH', 63), (10005, 'IDENTIFIER LENGTH', 63),
  (20000, 'STATEMENT OCTETS', 0), (20001, 'STATEMENT OCTETS DATA', 0),
  (20002, 'STATEMENT OCTETS SCHEMA', 0), (25000, 'CURRENT DEFAULT TRANSFORM GROUP LENGTH', NULL),
  (25001, 'CURRENT TRANSFORM GROUP LENGTH', NULL), (25002, 'CURRENT PATH LENGTH', 0),
  (25003, 'CURRENT ROLE LENGTH', NULL), (25004, 'SESSION USER LENGTH', 63),
  (25005, 'SYSTEM USER LENGTH', 63)) sizes;

CREATE VIEW information_schema.sql_implementation_info AS
SELECT column1::varchar implementation_info_id, column2::varchar implementation_info_name,
  column3 integer_value, column4::varchar character_value, NULL::varchar comments
FROM (VALUES (2, 'DATA SOURCE NAME', NULL, ''), (13, 'SERVER NAME', NULL, ''),
  (17, 'DBMS NAME', NULL, 'Palisade'), (18, 'DBMS VERSION', NULL, '15.00.0000'),
  (23, 'CURSOR COMMIT BEHAVIOR', 1, NULL), (26, 'DEFAULT TRANSACTION ISOLATION', 8, NULL),
  (28, 'IDENTIFIER CASE', 3, NULL), (46, 'TRANSACTION CAPABLE', 2, NULL),
  (85, 'NULL COLLATION', 0, NULL), (94, 'SPECIAL CHARACTERS', NULL, ''),
  (10003, 'CATALOG NAME', NULL, 'Y'), (10004, 'COLLATING SEQUENCE', NULL, NULL)) items;
