//! The words that are no plain names, and the quoting of names and strings.

/// What a keyword can name without quotes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usable {
    /// It is reserved.
    Never,
    /// It can name a function or a type.
    AsFunction,
    /// It can name anything but a function or a type.
    AsColumn,
    /// It is not reserved, or no keyword.
    Always,
}

/// Returns what a word in lower case can name without quotes.
#[rustfmt::skip]
pub fn usable(word: &str) -> Usable {
    match word {
        "all" | "analyse" | "analyze" | "and" | "any" | "array" | "as" | "asc" | "asymmetric"
        | "both" | "case" | "cast" | "check" | "collate" | "column" | "constraint" | "create"
        | "current_catalog" | "current_date" | "current_role" | "current_time" | "current_timestamp"
        | "current_user" | "default" | "deferrable" | "desc" | "distinct" | "do" | "else" | "end"
        | "except" | "false" | "fetch" | "for" | "foreign" | "from" | "grant" | "group" | "having"
        | "in" | "initially" | "intersect" | "into" | "lateral" | "leading" | "limit" | "localtime"
        | "localtimestamp" | "not" | "null" | "offset" | "on" | "only" | "or" | "order" | "placing"
        | "primary" | "references" | "returning" | "select" | "session_user" | "some" | "symmetric"
        | "table" | "then" | "to" | "trailing" | "true" | "union" | "unique" | "user" | "using"
        | "variadic" | "when" | "where" | "window" | "with" => Usable::Never,
        "authorization" | "binary" | "collation" | "concurrently" | "cross" | "current_schema"
        | "freeze" | "full" | "ilike" | "inner" | "is" | "isnull" | "join" | "left" | "like"
        | "natural" | "notnull" | "outer" | "overlaps" | "right" | "similar" | "tablesample"
        | "verbose" => Usable::AsFunction,
        "between" | "bigint" | "bit" | "boolean" | "char" | "character" | "coalesce" | "dec"
        | "decimal" | "exists" | "extract" | "float" | "greatest" | "grouping" | "inout" | "int"
        | "integer" | "interval" | "least" | "national" | "nchar" | "none" | "normalize" | "nullif"
        | "numeric" | "out" | "overlay" | "position" | "precision" | "real" | "row" | "setof"
        | "smallint" | "substring" | "time" | "timestamp" | "treat" | "trim" | "values" | "varchar"
        | "xmlattributes" | "xmlconcat" | "xmlelement" | "xmlexists" | "xmlforest" | "xmlnamespaces"
        | "xmlparse" | "xmlpi" | "xmlroot" | "xmlserialize" | "xmltable" => Usable::AsColumn,
        _ => Usable::Always,
    }
}

/// Returns true if a word names a result column only after `AS`.
#[rustfmt::skip]
pub fn needs_as(word: &str) -> bool {
    matches!(word,
        "array" | "as" | "char" | "character" | "create" | "day" | "except" | "fetch" | "filter"
        | "for" | "from" | "grant" | "group" | "having" | "hour" | "intersect" | "into" | "isnull"
        | "limit" | "minute" | "month" | "notnull" | "offset" | "on" | "order" | "over" | "overlaps"
        | "precision" | "returning" | "second" | "to" | "union" | "varying" | "where" | "window"
        | "with" | "within" | "without" | "year"
    )
}

/// Returns a name as it is written in a statement: in double quotes, if it needs them.
pub fn quote_identifier(name: &str) -> String {
    let is_plain = name.starts_with(|c| matches!(c, 'a'..='z' | '_'))
        && name.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '_'))
        && usable(name) == Usable::Always;
    if is_plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}

/// Returns a text as a string constant.
pub fn quote_literal(text: &str) -> String {
    let prefix = if text.contains('\\') { "E" } else { "" };
    format!("{prefix}'{}'", text.replace('\'', "''").replace('\\', "\\\\"))
}
