//! Queries, and the statements that write rows.

use std::rc::Rc;

use palisade_sql_values::{
    error::{Result, unsupported},
    keywords::needs_as,
};
use palisade_wire::Strength;

use super::{
    Parser,
    ast::*,
    expressions::{KEYWORD_FUNCTIONS, Precedence},
    lexer::Kind,
};

/// The tokens that can follow the list of `SELECT`, which may be empty.
const AFTER_TARGETS: [&str; 19] = [
    "",
    ";",
    ")",
    "into",
    "from",
    "where",
    "group",
    "having",
    "window",
    "union",
    "intersect",
    "except",
    "order",
    "limit",
    "offset",
    "fetch",
    "for",
    "on",
    "with",
];

impl Parser<'_> {
    pub fn query(&mut self) -> Result<Query> {
        self.nested(|parser| parser.with().and_then(|with| parser.query_after(with)))
    }

    pub(super) fn query_or_write(&mut self) -> Result<Statement> {
        let with = self.with()?;
        Ok(match self.peek() {
            "insert" | "update" | "delete" => Statement::Write(Box::new(self.write(with)?)),
            "merge" => return unsupported("MERGE"),
            _ => Statement::Query(Box::new(self.query_after(with)?)),
        })
    }

    fn with(&mut self) -> Result<With> {
        if !self.eat("with") {
            return Ok(With::default());
        }
        let is_recursive = self.eat("recursive");
        let queries = self.list(|parser| {
            let alias = Alias { name: parser.identifier()?, columns: parser.optional_columns()? };
            parser.expect("as")?;
            let is_materialized = !parser.eat("not materialized") && parser.eat("materialized");
            let query = parser.parenthesized(Self::query_or_write_in_with)?;
            Ok(NamedQuery { alias, query, is_materialized })
        })?;
        Ok(With { is_recursive, queries })
    }

    /// Returns a write as the body of a query, which only `WITH` may have.
    pub(super) fn query_or_write_in_with(&mut self) -> Result<Query> {
        match self.nested(Self::query_or_write)? {
            Statement::Write(write) => Ok(Body::Write(write).into()),
            Statement::Query(query) => Ok(*query),
            _ => unreachable!("it is one of these"),
        }
    }

    fn query_after(&mut self, with: With) -> Result<Query> {
        let intersection = |parser: &mut Self| {
            parser.set_operations(&[("intersect", SetOperator::Intersect)], Self::simple_query)
        };
        let mut query = self.set_operations(
            &[("union", SetOperator::Union), ("except", SetOperator::Except)],
            intersection,
        )?;
        if query.with.queries.is_empty() {
            query.with = with;
        } else if !with.queries.is_empty() {
            fail!(Syntax, "multiple WITH clauses not allowed");
        }
        if query.order.is_empty() {
            query.order = self.order_by()?;
        }
        loop {
            if query.limit.is_none() && self.eat("limit") {
                query.limit = Some(if self.eat("all") { Expr::Null } else { self.expr()? });
            } else if query.limit.is_none() && (self.eat("fetch first") || self.eat("fetch next")) {
                let has_count = !matches!(self.peek(), "row" | "rows");
                query.limit = Some(if has_count {
                    self.above(Precedence::Sign)?
                } else {
                    Expr::Number("1".to_owned())
                });
                if !self.eat("row") {
                    self.expect("rows")?;
                }
                self.refuse("FETCH", &["with ties"])?;
                self.expect("only")?;
            } else if query.offset.is_none() && self.eat("offset") {
                query.offset = Some(self.expr()?);
                _ = self.eat("row") || self.eat("rows");
            } else if let Some(lock) = self.locking_clause()? {
                query.locks.push(lock);
            } else {
                self.eat("for read only");
                return Ok(query);
            }
        }
    }

    fn locking_clause(&mut self) -> Result<Option<(Lock, Vec<String>)>> {
        let strengths = [
            ("for update", Strength::Exclusive),
            ("for no key update", Strength::Update),
            ("for share", Strength::Shared),
            ("for key share", Strength::KeyShared),
        ];
        let Some(strength) = self.choose(&strengths) else { return Ok(None) };
        let tables = self.list_after("of", Self::identifier)?;
        let policy =
            self.choose(&[("nowait", WaitPolicy::NoWait), ("skip locked", WaitPolicy::SkipLocked)]);
        Ok(Some((Lock { strength, policy: policy.unwrap_or_default() }, tables)))
    }

    fn set_operations(
        &mut self,
        operators: &[(&str, SetOperator)],
        side: impl Fn(&mut Self) -> Result<Query>,
    ) -> Result<Query> {
        let mut left = side(self)?;
        while let Some(operator) = self.choose(operators) {
            self.deepen()?;
            let is_all = !self.eat("distinct") && self.eat("all");
            left = Body::Set { operator, is_all, sides: Box::new([left, side(self)?]) }.into();
        }
        Ok(left)
    }

    fn simple_query(&mut self) -> Result<Query> {
        if self.eat("select") {
            Ok(Body::Select(Box::new(self.select()?)).into())
        } else if self.eat("values") {
            Ok(Body::Values(self.list(|parser| parser.tuple(Self::expr))?).into())
        } else if self.eat("table") {
            let star = Expr::Star(Vec::new(), self.place_of_last(1));
            Ok(Self::select_from(self.table_name()?, vec![star]))
        } else {
            self.parenthesized(Self::query)
        }
    }

    /// Selects some columns of a table, or all.
    pub(super) fn query_of_table(table: Name, columns: Vec<String>) -> Query {
        let star = columns.is_empty().then_some(Expr::Star(Vec::new(), Place::default()));
        let named = columns.into_iter().map(|name| Expr::Column(vec![name], Place::default()));
        Self::select_from(table, named.chain(star).collect())
    }

    fn select_from(table: Name, exprs: Vec<Expr>) -> Query {
        let from = vec![FromItem { source: Source::Relation(table), alias: None }];
        Body::Select(Box::new(Select {
            targets: exprs.into_iter().map(|expr| (expr, None)).collect(),
            from,
            ..Select::default()
        }))
        .into()
    }

    fn select(&mut self) -> Result<Select> {
        let distinct_on =
            self.after("distinct on", |parser| parser.tuple(Self::expr))?.unwrap_or_default();
        let is_distinct = distinct_on.is_empty() && !self.eat("all") && self.eat("distinct");
        let has_no_target = !is_distinct && AFTER_TARGETS.contains(&self.peek());
        let targets = if has_no_target { Vec::new() } else { self.list(Self::target)? };
        Ok(Select {
            is_distinct,
            distinct_on,
            targets,
            into: self.after("into", Self::new_table)?.map(Box::new),
            from: self.list_after("from", Self::joined_item)?,
            filter: self.after("where", Self::expr)?,
            groups: self.list_after("group by", Self::group_keys)?.into_iter().flatten().collect(),
            end_of_groups: self.place_of_last(1),
            having: self.after("having", Self::expr)?,
            windows: self.list_after("window", Self::named_window)?,
        })
    }

    /// Parses the table behind the `INTO` of a `SELECT`.
    fn new_table(&mut self) -> Result<Name> {
        if !AFTER_TARGETS.contains(&self.ahead(1)) && self.ahead(1) != "." {
            self.refuse("SELECT INTO", &["temporary", "temp", "local", "global"])?;
            self.eat("unlogged");
        }
        self.eat("table");
        self.name()
    }

    /// Parses a query or a write that is a part of another statement.
    pub(super) fn query_or_write_in(&mut self, outer: &str) -> Result<Statement> {
        let mut statement = self.query_or_write()?;
        if let Statement::Query(query) = &mut statement
            && query.take_into().is_some()
        {
            return unsupported(format_args!("SELECT INTO in {outer}"));
        }
        Ok(statement)
    }

    /// Parses an item of `GROUP BY`. A list in parentheses stands for its members, not for a row.
    fn group_keys(&mut self) -> Result<Vec<Expr>> {
        self.refuse(
            "GROUP BY",
            &["rollup (", "cube (", "grouping sets", "distinct", "all", "( )"],
        )?;
        let is_list = self.peek() == "(";
        Ok(match self.expr()? {
            Expr::Form(Form::Row, keys) if is_list && !keys.is_empty() => keys,
            key => vec![key],
        })
    }

    fn target(&mut self) -> Result<Target> {
        if self.eat("*") {
            return Ok((Expr::Star(Vec::new(), self.place_of_last(1)), None));
        }
        let expr = self.expr()?;
        let has_name = self.eat("as")
            || matches!(self.kind(), Kind::Word | Kind::QuotedName(_)) && !needs_as(self.peek());
        Ok((expr, has_name.then(|| self.label()).transpose()?))
    }

    pub(super) fn order_by(&mut self) -> Result<Vec<(Expr, Direction)>> {
        self.list_after("order by", |parser| {
            let mut key = parser.expr()?;
            if parser.peek() == "using" && matches!(parser.ahead(1), "~<~" | "~>~") {
                key = Expr::Form(Form::ByteOrder, vec![key]);
            }
            let direction = parser.direction();
            if parser.eat("using") {
                return unsupported(format_args!("ORDER BY with USING {}", parser.operator()?));
            }
            Ok((key, direction))
        })
    }

    pub(super) fn direction(&mut self) -> Direction {
        let is_ascending = ["asc", "using <", "using ~<~"].iter().any(|words| self.eat(words));
        let is_descending =
            !is_ascending && ["desc", "using >", "using ~>~"].iter().any(|words| self.eat(words));
        let has_nulls_first =
            self.choose(&[("nulls first", true), ("nulls last", false)]).unwrap_or(is_descending);
        Direction { is_descending, has_nulls_first }
    }

    /// No table has descendants, so neither `ONLY` nor `*` changes anything.
    pub(super) fn table_name(&mut self) -> Result<Name> {
        let only = self.eat("only").then(|| self.place_of_last(1));
        let name = if only.is_some() && self.peek() == "(" {
            self.parenthesized(Self::name)?
        } else {
            self.name()?
        };
        if only.is_none() {
            self.eat("*");
        }
        // The text of a view may get a subquery in this place.
        let start = only.map_or(name.bytes.start, |Place(bytes)| bytes.start);
        Ok(Name { bytes: start..self.place_of_last(1).0.end, ..name })
    }

    fn joined_item(&mut self) -> Result<FromItem> {
        self.nested(|parser| {
            let mut left = parser.simple_item()?;
            while matches!(
                parser.peek(),
                "join" | "cross" | "natural" | "inner" | "left" | "right" | "full"
            ) {
                parser.deepen()?;
                left = FromItem { source: parser.join(left)?, alias: None };
            }
            Ok(left)
        })
    }

    fn join(&mut self, left: FromItem) -> Result<Source> {
        let join = |kind, right, condition| Source::Join {
            kind,
            sides: Box::new([left, right]),
            condition,
        };
        if self.eat("cross join") {
            return Ok(join(
                JoinKind::Inner,
                self.simple_item()?,
                JoinCondition::Using(Vec::new()),
            ));
        }
        let is_natural = self.eat("natural");
        let outer = self.choose(&[
            ("left", JoinKind::Left),
            ("right", JoinKind::Right),
            ("full", JoinKind::Full),
        ]);
        self.eat(if outer.is_some() { "outer" } else { "inner" });
        self.expect("join")?;
        let right = if is_natural { self.simple_item()? } else { self.joined_item()? };
        let condition = if is_natural {
            JoinCondition::Natural
        } else if self.eat("using") {
            JoinCondition::Using(self.tuple(Self::identifier)?)
        } else {
            self.expect("on")?;
            JoinCondition::On(self.expr()?)
        };
        self.refuse("JOIN", &["as"])?;
        Ok(join(outer.unwrap_or(JoinKind::Inner), right, condition))
    }

    fn simple_item(&mut self) -> Result<FromItem> {
        let is_lateral = self.eat("lateral");
        self.refuse("FROM", &["rows from"])?;
        let source = if self.is_at_subquery() {
            Source::Query { query: Box::new(self.parenthesized(Self::query)?), is_lateral }
        } else if self.peek() == "(" {
            match self.parenthesized(Self::joined_item)? {
                FromItem { source: join @ Source::Join { .. }, alias: None } => join,
                _ => fail!(Syntax, "syntax error at or near \")\""),
            }
        } else if is_lateral || self.is_at_function() {
            let (call, has_ordinality) = (self.primary()?, self.eat("with ordinality"));
            if matches!(&call, Expr::Call(call) if call.window.is_some()) {
                fail!(Syntax, "syntax error at or near \"OVER\"");
            }
            if self.is_at_column_definitions() {
                if has_ordinality {
                    fail!(Syntax, "WITH ORDINALITY cannot be used with a column definition list");
                }
                return self.record_item(call);
            }
            Source::Function { call, has_ordinality }
        } else {
            Source::Relation(self.table_name()?)
        };
        let alias = if self.eat("as") || self.is_at_identifier() {
            Some(Alias { name: self.identifier()?, columns: self.optional_columns()? })
        } else if let Source::Query { .. } = source {
            fail!(Syntax, "subquery in FROM must have an alias")
        } else {
            None
        };
        Ok(FromItem { source, alias })
    }

    /// Parses the `AS t (a int, b text)` behind a call. It may lack `AS` or the name.
    fn record_item(&mut self, call: Expr) -> Result<FromItem> {
        self.eat("as");
        let name = (self.peek() != "(").then(|| self.identifier()).transpose()?;
        let fields = self.tuple(|parser| {
            let field = FieldDefinition { name: parser.identifier()?, ty: parser.type_name()? };
            parser.after("collate", Self::collation)?;
            Ok(field)
        })?;
        let alias = name.map(|name| Alias { name, columns: Vec::new() });
        Ok(FromItem { source: Source::Record { call, fields }, alias })
    }

    /// Tells a call from the name of a table, in `FROM`.
    fn is_at_function(&self) -> bool {
        match [0, 1, 3, 5].map(|tokens| self.ahead(tokens)) {
            ["only", ..] => false,
            [_, "(", ..] | [_, ".", "(", _] | [_, ".", ".", "("] | ["collation", "for", ..] => true,
            [word, ..] => KEYWORD_FUNCTIONS.contains(&word),
        }
    }

    /// Tells `AS t (a int)` and `AS (a int)` from `AS t (a)`.
    fn is_at_column_definitions(&self) -> bool {
        let alias = usize::from(self.peek() == "as");
        let has_name = alias == 1 || self.is_at_identifier();
        let has_type = !matches!(self.ahead(alias + 3), "," | ")");
        alias == 1 && self.ahead(1) == "(" || has_name && self.ahead(alias + 1) == "(" && has_type
    }

    fn write(&mut self, with: With) -> Result<Write> {
        let verb = self.peek();
        self.expect(match verb {
            "insert" => "insert into",
            "delete" => "delete from",
            _ => verb,
        })?;
        let table = self.table_name()?;
        let has_alias =
            self.eat("as") || verb != "insert" && self.peek() != "set" && self.is_at_identifier();
        let alias = has_alias.then(|| self.identifier()).transpose()?;
        let action = if verb == "insert" {
            Action::Insert(Box::new(self.insert()?))
        } else {
            let (assignments, word) = if verb == "update" {
                (self.assignments()?, "from")
            } else {
                (Vec::new(), "using")
            };
            Action::Change {
                assignments,
                from: self.list_after(word, Self::joined_item)?,
                filter: self.after("where", |parser| {
                    parser.refuse("WHERE", &["current of"])?;
                    parser.expr()
                })?,
            }
        };
        Ok(Write {
            with,
            table,
            alias,
            action,
            returning: self.list_after("returning", Self::target)?,
        })
    }

    fn insert(&mut self) -> Result<Insert> {
        let has_columns = self.peek() == "(" && !self.is_at_subquery();
        let columns = if has_columns { self.tuple(Self::assigned_column)? } else { Vec::new() };
        self.refuse("INSERT", &["overriding user value"])?;
        let overrides_identity = self.eat("overriding system value");
        let rows = if self.eat("default values") {
            Body::Values(vec![Vec::new()]).into()
        } else {
            self.query()?
        };
        Ok(Insert {
            columns,
            overrides_identity,
            rows,
            on_conflict: self.after("on conflict", Self::on_conflict)?,
        })
    }

    fn on_conflict(&mut self) -> Result<OnConflict> {
        let mut clause = OnConflict::default();
        if self.eat("on constraint") {
            clause.constraint = Some(self.identifier()?);
        } else if self.peek() == "(" {
            clause.keys = self.tuple(Self::conflict_key)?;
            clause.predicate = self.after("where", Self::expr)?;
        }
        if !self.eat("do nothing") {
            self.expect("do update")?;
            (clause.assignments, clause.filter) =
                (self.assignments()?, self.after("where", Self::expr)?);
        }
        Ok(clause)
    }

    fn conflict_key(&mut self) -> Result<ConflictKey> {
        Ok(ConflictKey {
            value: self.primary()?,
            collation: self.after("collate", Self::collation)?,
            operator_class: self.is_at_identifier().then(|| self.name()).transpose()?,
        })
    }

    fn assigned_column(&mut self) -> Result<Assigned> {
        let mut assigned = Assigned { column: self.identifier()?, path: Vec::new() };
        while self.ahead(1) != "*"
            && let Some(step) = self.step()?
        {
            assigned.path.push(step);
        }
        self.refuse("an assignment", &[". *"]).map(|()| assigned)
    }

    fn assignments(&mut self) -> Result<Assignments> {
        self.expect("set")?;
        Ok(self.list(Self::assignment)?.into_iter().flatten().collect())
    }

    /// Parses `a = 1`, or `(a, b) = (1, 2)`.
    fn assignment(&mut self) -> Result<Assignments> {
        if self.peek() != "(" {
            let column = self.assigned_column()?;
            self.expect("=")?;
            return Ok(vec![(column, self.expr()?)]);
        }
        let columns = self.tuple(Self::assigned_column)?;
        self.expect("=")?;
        let (is_star, count) =
            (|value: &Expr| matches!(value, Expr::Star(..) | Expr::Fields(_)), columns.len());
        let values = match self.expr()? {
            Expr::Form(Form::Row, values) if !values.iter().any(is_star) => values,
            row @ (Expr::Form(Form::Row, _) | Expr::Subquery(SubqueryKind::Scalar, _)) => {
                let row = Rc::new(row);
                let member = |position| Expr::Member(Member { row: row.clone(), position, count });
                (0..count).map(member).collect()
            }
            _ => return unsupported("an assignment of one expression to several columns"),
        };
        if values.len() != count {
            fail!(Syntax, "number of columns does not match number of values");
        }
        Ok(columns.into_iter().zip(values).collect())
    }
}
