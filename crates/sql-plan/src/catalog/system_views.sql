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
  CASE WHEN NOT attnotnull THEN 'YES' ELSE 'NO' END::varchar(3) is_nullable,
  CASE typcategory WHEN 'A' THEN 'ARRAY' WHEN 'E' THEN 'USER-DEFINED' ELSE format_type(t.oid, NULL)
    END::varchar data_type,
  CASE typcategory WHEN 'S' THEN nullif(atttypmod, -1) - 4 END character_maximum_length,
  CASE WHEN typcategory = 'S' AND typlen < 0 THEN coalesce(4 * nullif(atttypmod, -1) - 16, 1 << 30)
    END character_octet_length,
  CASE typname WHEN 'int2' THEN 16 WHEN 'int4' THEN 32 WHEN 'int8' THEN 64 WHEN 'float4' THEN 24
    WHEN 'float8' THEN 53 WHEN 'numeric' THEN nullif(atttypmod, -1) >> 16 END numeric_precision,
  CASE WHEN typname = 'numeric' THEN 10 WHEN typname IN ('int2', 'int4', 'int8', 'float4', 'float8')
    THEN 2 END numeric_precision_radix,
  CASE WHEN typname = 'numeric' THEN (nullif(atttypmod, -1) - 4) % 65536 WHEN typname IN ('int2',
    'int4', 'int8') THEN 0 END numeric_scale,
  CASE WHEN typname = 'date' THEN 0 WHEN typcategory IN ('D', 'T') THEN coalesce(nullif(atttypmod,
    -1), 6) END datetime_precision,
  NULL::varchar interval_type, NULL::int interval_precision, NULL::name character_set_catalog,
  NULL::name character_set_schema, NULL::name character_set_name,
  CASE WHEN attcollation > 100 THEN current_database() END collation_catalog,
  CASE WHEN attcollation > 100 THEN 'pg_catalog' END::name collation_schema,
  (SELECT collname FROM pg_collation o WHERE o.oid = nullif(attcollation, 100)) collation_name,
  NULL::name domain_catalog,
  NULL::name domain_schema, NULL::name domain_name,
  current_database() udt_catalog, u.nspname udt_schema, typname udt_name,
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
  JOIN pg_type t ON t.oid = atttypid JOIN pg_namespace u ON u.oid = typnamespace
  LEFT JOIN pg_attrdef ON adrelid = c.oid AND adnum = attnum
  LEFT JOIN pg_depend ON refobjid = c.oid AND refobjsubid = attnum AND deptype = 'i'
  LEFT JOIN pg_sequence ON seqrelid = objid
WHERE relkind IN ('r', 'v');

CREATE VIEW information_schema.table_constraints AS
SELECT current_database() constraint_catalog, n.nspname constraint_schema, conname constraint_name,
  current_database() table_catalog, n.nspname table_schema, c.relname table_name,
  CASE contype WHEN 'p' THEN 'PRIMARY KEY' WHEN 'u' THEN 'UNIQUE' WHEN 'f' THEN 'FOREIGN KEY' ELSE
    'CHECK' END::varchar constraint_type,
  CASE WHEN condeferrable THEN 'YES' ELSE 'NO' END::varchar(3) is_deferrable,
  CASE WHEN condeferred THEN 'YES' ELSE 'NO' END::varchar(3) initially_deferred,
  'YES'::varchar(3) enforced, CASE contype WHEN 'u' THEN 'YES' END::varchar(3) nulls_distinct
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace, LATERAL (
  SELECT conname, contype, condeferrable, condeferred FROM pg_constraint WHERE conrelid = c.oid
  UNION ALL
  SELECT concat_ws('_', n.oid, c.oid, attnum, 'not_null')::name, 'c', false, false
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
WHERE c.oid NOT IN (SELECT objid FROM pg_depend WHERE deptype = 'i');
