//! Expressions, by precedence climbing.

use palisade_sql_values::{
    error::{Result, unsupported},
    keywords::{Usable, usable},
};

use super::{
    Parser,
    ast::{Call, Expr, Form, Name, Offset, Place, Step, SubqueryKind},
    lexer::Kind,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Precedence {
    None,
    Or,
    And,
    Not,
    Is,
    Comparison,
    Pattern,
    Other,
    Sum,
    Product,
    Power,
    Zone,
    Collate,
    Sign,
    Cast,
}

/// No function of PostgreSQL has more parameters.
const MAX_NAMED_ARGUMENTS: usize = 100;

/// The functions that are written without parentheses.
pub(super) const KEYWORD_FUNCTIONS: [&str; 11] = [
    "current_catalog",
    "current_date",
    "current_role",
    "current_schema",
    "current_time",
    "current_timestamp",
    "current_user",
    "localtime",
    "localtimestamp",
    "session_user",
    "user",
];

fn call(name: &str, arguments: Vec<Expr>) -> Expr {
    Expr::Call(Box::new(Call::new(name.into(), arguments)))
}

fn negated_if(is_negated: bool, expr: Expr) -> Expr {
    if is_negated { Expr::Form(Form::Not, vec![expr]) } else { expr }
}

impl Parser<'_> {
    pub fn expr(&mut self) -> Result<Expr> {
        self.above(Precedence::None)
    }

    pub(super) fn expr_text(&mut self) -> Result<String> {
        Ok(self.with_text(Self::expr)?.1)
    }

    /// Parses an expression whose operators all bind more tightly than `least`.
    pub(super) fn above(&mut self, least: Precedence) -> Result<Expr> {
        self.nested(|parser| {
            let mut left = parser.prefixed()?;
            while parser.precedence() > least {
                parser.deepen()?;
                left = parser.infix(left)?;
            }
            Ok(left)
        })
    }

    fn precedence(&self) -> Precedence {
        match (self.peek(), self.ahead(1)) {
            ("or", _) => Precedence::Or,
            ("and", _) => Precedence::And,
            ("is" | "isnull" | "notnull", _) => Precedence::Is,
            ("=" | "<" | ">" | "<=" | ">=" | "<>" | "!=", _) => Precedence::Comparison,
            ("not", "between" | "in" | "like" | "ilike" | "similar")
            | ("between" | "in" | "like" | "ilike", _)
            | ("similar", "to") => Precedence::Pattern,
            ("+" | "-", _) => Precedence::Sum,
            ("*" | "/" | "%", _) => Precedence::Product,
            ("^", _) => Precedence::Power,
            ("at", "time") => Precedence::Zone,
            ("collate", _) => Precedence::Collate,
            ("::", _) => Precedence::Cast,
            ("operator", "(") => Precedence::Other,
            _ if *self.kind() == Kind::Operator => Precedence::Other,
            _ => Precedence::None,
        }
    }

    /// Parses the `OPERATOR(schema.` of an operator outside of `pg_catalog`, if that comes next.
    fn schema_of_operator(&mut self) -> Result<Option<String>> {
        if self.ahead(3) != "." || self.ahead(2) == "pg_catalog" || !self.eat("operator (") {
            return Ok(None);
        }
        let schema = self.identifier()?;
        self.expect(".").map(|()| Some(schema))
    }

    pub(super) fn operator(&mut self) -> Result<String> {
        self.operator_in(false)
    }

    /// `has_schema` states that [`Parser::schema_of_operator`] has read its beginning.
    fn operator_in(&mut self, has_schema: bool) -> Result<String> {
        let is_qualified =
            has_schema || self.eat("operator ( pg_catalog .") || self.eat("operator (");
        if is_qualified && self.ahead(1) == "." {
            return unsupported("an operator outside of pg_catalog");
        }
        if *self.kind() != Kind::Operator {
            return self.unexpected();
        }
        let name = match self.next() {
            "!=" => "<>",
            name => name,
        };
        if is_qualified {
            self.expect(")")?;
        }
        Ok(name.to_owned())
    }

    fn prefixed(&mut self) -> Result<Expr> {
        if self.eat("not") {
            return Ok(negated_if(true, self.above(Precedence::Not)?));
        }
        let least = match self.precedence() {
            Precedence::Sum => Precedence::Sign,
            Precedence::Other => Precedence::Other,
            _ => return self.primary().and_then(|first| self.overlaps(first)),
        };
        let offset = self.offset();
        Ok(match (self.operator()?, self.above(least)?) {
            // The type of a constant depends on its sign.
            (sign, Expr::Number(digits)) if sign == "-" => {
                Expr::Number(digits.strip_prefix('-').map_or_else(|| sign + &digits, str::to_owned))
            }
            (name, operand) => Expr::Operator(name, Box::new([operand]), offset),
        })
    }

    /// Parses the rest of `(a, b) OVERLAPS (c, d)`, if that follows an expression.
    fn overlaps(&mut self, left: Expr) -> Result<Expr> {
        if !self.eat("overlaps") {
            return Ok(left);
        }
        let mut arguments = Vec::new();
        for period in [left, self.primary()?] {
            match period {
                Expr::Form(Form::Row, ends) if ends.len() == 2 => arguments.extend(ends),
                _ => fail!(Syntax, "each side of OVERLAPS must be a row of two values"),
            }
        }
        Ok(call("overlaps", arguments))
    }

    fn infix(&mut self, left: Expr) -> Result<Expr> {
        let precedence = self.precedence();
        Ok(match precedence {
            Precedence::Or | Precedence::And => {
                let (word, mut operands) = (self.peek(), vec![left]);
                while self.eat(word) {
                    operands.push(self.above(precedence)?);
                }
                Expr::Form(if word == "or" { Form::Or } else { Form::And }, operands)
            }
            Precedence::Is => self.test(left)?,
            Precedence::Pattern => self.pattern(left)?,
            Precedence::Zone => {
                self.expect("at time zone")?;
                call("timezone", vec![self.above(precedence)?, left])
            }
            Precedence::Collate => {
                self.next();
                Expr::Form(Form::Collate(self.collation()?), vec![left])
            }
            Precedence::Cast => {
                self.next();
                Expr::Cast(Box::new(left), Box::new(self.type_name()?))
            }
            _ => {
                let (offset, schema) = (self.offset(), self.schema_of_operator()?);
                let operator = self.operator_in(schema.is_some())?;
                let applied = self.right_side(left, operator, offset, precedence)?;
                match schema {
                    Some(schema) => Expr::InSchema(schema, Box::new(applied)),
                    None => applied,
                }
            }
        })
    }

    fn right_side(
        &mut self,
        left: Expr,
        operator: String,
        offset: Offset,
        precedence: Precedence,
    ) -> Result<Expr> {
        if let Some(is_all) = self.choose(&[("any", false), ("some", false), ("all", true)]) {
            let right = if self.is_at_subquery() {
                self.subquery(SubqueryKind::Set)?
            } else {
                self.parenthesized(Self::expr)?
            };
            return Ok(Expr::Quantified { operator, is_all, operands: Box::new([left, right]) });
        }
        let mut right = self.above(precedence)?;
        if precedence == Precedence::Pattern && self.eat("escape") {
            right = call("like_escape", vec![right, self.above(precedence)?]);
        }
        if precedence <= Precedence::Pattern && self.precedence() == precedence {
            return self.unexpected();
        }
        Ok(Expr::Operator(operator, Box::new([left, right]), offset))
    }

    fn test(&mut self, left: Expr) -> Result<Expr> {
        let (null, not_null) = (Form::IsNull, Form::IsNotNull);
        if let Some(form) = self.choose(&[
            ("is null", null),
            ("isnull", null),
            ("is not null", not_null),
            ("notnull", not_null),
        ]) {
            return Ok(Expr::Form(form, vec![left]));
        }
        self.next();
        let is_negated = self.eat("not");
        self.refuse("IS", &["document"])?;
        if self.peek() == "normalized" || self.ahead(1) == "normalized" {
            let form = (self.peek() != "normalized").then(|| self.normal_form()).transpose()?;
            self.next();
            let test = call("is_normalized", [left].into_iter().chain(form).collect());
            return Ok(negated_if(is_negated, test));
        }
        let test =
            match self.choose(&[("true", Some(true)), ("false", Some(false)), ("unknown", None)]) {
                Some(truth) => Expr::Form(Form::Is(truth), vec![left]),
                None => {
                    self.expect("distinct from")?;
                    Expr::Form(Form::IsDistinct, vec![left, self.above(Precedence::Is)?])
                }
            };
        Ok(negated_if(is_negated, test))
    }

    fn normal_form(&mut self) -> Result<Expr> {
        let forms = [("nfc", "NFC"), ("nfd", "NFD"), ("nfkc", "NFKC"), ("nfkd", "NFKD")];
        Ok(Expr::String(self.one_of(&forms)?.to_owned(), Place::default()))
    }

    fn pattern(&mut self, left: Expr) -> Result<Expr> {
        let (offset, is_negated) = (self.offset(), self.eat("not"));
        if let Some(name) = self.choose(&[("like", "~~"), ("ilike", "~~*")]) {
            return self.right_side(
                left,
                [if is_negated { "!" } else { "" }, name].concat(),
                offset,
                Precedence::Pattern,
            );
        }
        if self.eat("similar to") {
            let mut arguments = vec![self.above(Precedence::Pattern)?];
            arguments.extend(self.after("escape", |parser| parser.above(Precedence::Pattern))?);
            let operator = if is_negated { "!~" } else { "~" };
            let regex = call("similar_to_escape", arguments);
            return Ok(Expr::Operator(operator.to_owned(), Box::new([left, regex]), offset));
        }
        let test = if self.eat("between") {
            let is_symmetric = !self.eat("asymmetric") && self.eat("symmetric");
            let low = self.above(Precedence::Not)?;
            self.expect("and")?;
            Expr::Form(
                Form::Between { is_symmetric },
                vec![left, low, self.above(Precedence::Pattern)?],
            )
        } else if self.expect("in").map(|()| self.is_at_subquery())? {
            let operands = Box::new([left, self.subquery(SubqueryKind::Set)?]);
            Expr::Quantified { operator: "=".to_owned(), is_all: false, operands }
        } else {
            Expr::Form(Form::In, [left].into_iter().chain(self.tuple(Self::expr)?).collect())
        };
        Ok(negated_if(is_negated, test))
    }

    fn subquery(&mut self, kind: SubqueryKind) -> Result<Expr> {
        Ok(Expr::Subquery(kind, Box::new(self.parenthesized(Self::query)?)))
    }

    pub(super) fn primary(&mut self) -> Result<Expr> {
        if let Some(text) = self.string() {
            return Ok(Expr::String(text, self.place_of_last(1)));
        }
        let base = match self.kind() {
            Kind::Number => return Ok(Expr::Number(self.next().to_owned())),
            Kind::Bits(digits) => {
                let bits = Expr::Bits(digits.clone());
                self.next();
                return Ok(bits);
            }
            Kind::Parameter => {
                let name = self.next();
                let Ok(number @ 1..=65_535) = name[1..].parse::<usize>() else {
                    fail!(UndefinedParameter, "there is no parameter {name}")
                };
                Expr::Parameter(number - 1)
            }
            Kind::Word | Kind::QuotedName(_) => return self.word(),
            _ if self.is_at_subquery() => self.subquery(SubqueryKind::Scalar)?,
            _ => match <[_; 1]>::try_from(self.tuple(Self::expr)?) {
                Ok([inner]) => inner,
                Err(fields) => Expr::Form(Form::Row, fields),
            },
        };
        self.subscripted(base)
    }

    /// Parses the subscripts and the names of fields that follow an expression.
    fn subscripted(&mut self, mut expr: Expr) -> Result<Expr> {
        loop {
            if self.eat(". *") {
                return Ok(Expr::Fields(Box::new(expr)));
            }
            expr = match self.step()? {
                None => return Ok(expr),
                Some(Step::Field(name)) => Expr::Field(Box::new(expr), name),
                Some(Step::Subscripts(form, bounds)) => {
                    Expr::Form(form, [expr].into_iter().chain(bounds).collect())
                }
            };
        }
    }

    /// Parses the name of a field, or all subscripts that follow each other.
    pub(super) fn step(&mut self) -> Result<Option<Step>> {
        let step = match self.peek() {
            "[" => self.subscripts()?,
            _ if self.eat(".") => Step::Field(self.label()?),
            _ => return Ok(None),
        };
        self.deepen().map(|()| Some(step))
    }

    /// If one subscript is a slice, all are. Then `[2]` stands for `[1:2]`.
    fn subscripts(&mut self) -> Result<Step> {
        let bound = |parser: &mut Self, end| {
            if parser.peek() == end { Ok(Expr::OpenBound) } else { parser.expr() }
        };
        let mut written = Vec::new();
        while self.eat("[") {
            written.push((bound(self, ":")?, self.after(":", |parser| bound(parser, "]"))?));
            self.expect("]")?;
        }
        if written.iter().all(|(_, upper)| upper.is_none()) {
            let subscripts = written.into_iter().map(|(subscript, _)| subscript);
            return Ok(Step::Subscripts(Form::Subscript, subscripts.collect()));
        }
        let bounds = written.into_iter().flat_map(|(first, second)| match second {
            Some(upper) => [first, upper],
            None => [Expr::Number("1".to_owned()), first],
        });
        Ok(Step::Subscripts(Form::Slice, bounds.collect()))
    }

    /// Parses the brackets behind `ARRAY`. Inner arrays may leave out that word.
    fn array(&mut self) -> Result<Expr> {
        self.expect("[")?;
        let elements = match self.peek() {
            "]" => Vec::new(),
            "[" => self.list(|parser| parser.nested(Self::array))?,
            _ => self.list(Self::expr)?,
        };
        self.expect("]").map(|()| Expr::Form(Form::Array, elements))
    }

    fn word(&mut self) -> Result<Expr> {
        let usable = usable(self.peek());
        if (usable != Usable::Always || self.peek() == "double")
            && let Some(expr) = self.attempt(Self::keyword)?
        {
            return Ok(expr);
        }
        if usable == Usable::Never || usable == Usable::AsFunction && self.ahead(1) != "(" {
            return self.unexpected();
        }
        let parts = self.dotted()?;
        let place = self.place_of_last(2 * parts.len() - 1);
        if self.peek() == "(" {
            self.call(Call::new(Name { bytes: place.0, ..Self::name_of(parts)? }, Vec::new()))
        } else if let Some(text) = self.string() {
            let name = if parts == ["n"] { "bpchar".into() } else { Self::name_of(parts)? };
            let literal = Expr::String(text, self.place_of_last(1));
            Ok(Self::cast_to(literal, Name { bytes: place.0, ..name }, Vec::new()))
        } else if self.eat(". *") {
            let place = self.place_of_last(2 * parts.len() + 1);
            Ok(Expr::Star(parts, place))
        } else {
            self.subscripted(Expr::Column(parts, place))
        }
    }

    fn call(&mut self, mut call: Call) -> Result<Expr> {
        call.has_star = self.eat("( * )");
        if !call.has_star && !self.eat("( )") {
            self.next();
            call.is_distinct = !self.eat("all") && self.eat("distinct");
            self.arguments(&mut call)?;
            call.order = self.order_by()?;
            self.expect(")")?;
        }
        if let Kind::String(_) = self.kind() {
            return unsupported(format_args!("a constant after {} with a modifier", call.name));
        }
        if self.eat("within group (") {
            if call.is_distinct || !call.order.is_empty() {
                fail!(Syntax, "cannot use DISTINCT or another ORDER BY with WITHIN GROUP");
            }
            (call.order, call.is_within_group) = (self.order_by()?, true);
            self.expect(")")?;
        }
        if self.eat("filter ( where") {
            call.filter = Some(self.expr()?);
            self.expect(")")?;
        }
        call.window = self.after("over", Self::window)?;
        Ok(Expr::Call(Box::new(call)))
    }

    /// Parses the arguments of a call. The named ones follow the others, and only the last one may
    /// have `VARIADIC`.
    fn arguments(&mut self, call: &mut Call) -> Result<()> {
        loop {
            call.is_variadic = self.eat("variadic");
            if matches!(self.ahead(1), "=>" | ":=") {
                self.argument_name(&mut call.argument_names)?;
            } else if !call.argument_names.is_empty() {
                fail!(Syntax, "positional argument cannot follow named argument");
            }
            call.arguments.push(self.expr()?);
            if call.is_variadic || !self.eat(",") {
                return Ok(());
            }
        }
    }

    /// Parses `name =>`, and adds the name to the earlier ones.
    fn argument_name(&mut self, names: &mut Vec<String>) -> Result<()> {
        if !matches!(usable(self.peek()), Usable::Always | Usable::AsFunction) {
            return self.unexpected();
        }
        let name = self.label()?;
        if names.len() == MAX_NAMED_ARGUMENTS {
            fail!(
                TooManyArguments,
                "a call may have at most {MAX_NAMED_ARGUMENTS} named arguments"
            );
        }
        if names.contains(&name) {
            fail!(Syntax, "argument name \"{name}\" used more than once");
        }
        names.push(name);
        self.next();
        Ok(())
    }

    /// Parses an expression that begins with a keyword, if one comes next.
    fn keyword(&mut self) -> Result<Option<Expr>> {
        if let Some(constant) = self.attempt(Self::standard_constant)? {
            return Ok(Some(constant));
        }
        let word = self.next();
        Ok(Some(match word {
            "null" => Expr::Null,
            "true" | "false" => Expr::Bool(word == "true"),
            "default" => Expr::Default,
            "case" => self.case()?,
            "array" if self.peek() == "(" => self.subquery(SubqueryKind::Array)?,
            "array" => self.array()?,
            "current_timestamp" | "current_time" | "localtimestamp" | "localtime"
                if self.peek() == "(" =>
            {
                let ty = match word {
                    "current_timestamp" => "timestamptz",
                    "current_time" => "timetz",
                    _ => word.trim_start_matches("local"),
                };
                Self::cast_to(call(word, Vec::new()), ty.into(), self.tuple(Self::number)?)
            }
            _ if KEYWORD_FUNCTIONS.contains(&word) && self.peek() != "(" => call(word, Vec::new()),
            "collation" if self.peek() == "for" => return unsupported("COLLATION FOR"),
            _ if self.peek() != "(" => return Ok(None),
            "exists" => self.subquery(SubqueryKind::Exists)?,
            "row" if self.eat("( )") => Expr::Form(Form::Row, Vec::new()),
            "row" => Expr::Form(Form::Row, self.tuple(Self::expr)?),
            "coalesce" => Expr::Form(Form::Coalesce, self.tuple(Self::expr)?),
            "greatest" => Expr::Form(Form::Greatest, self.tuple(Self::expr)?),
            "least" => Expr::Form(Form::Least, self.tuple(Self::expr)?),
            "cast" | "nullif" | "extract" | "position" | "substring" | "overlay" | "trim"
            | "normalize" => self.parenthesized(|parser| parser.special_arguments(word))?,
            _ if matches!(word, "grouping" | "treat") || word.starts_with("xml") => {
                return unsupported(word.to_uppercase());
            }
            _ => return Ok(None),
        }))
    }

    fn case(&mut self) -> Result<Expr> {
        let has_subject = self.peek() != "when";
        let mut operands = Vec::from_iter(has_subject.then(|| self.expr()).transpose()?);
        while operands.len() < 2 || self.peek() == "when" {
            for word in ["when", "then"] {
                self.expect(word)?;
                operands.push(self.expr()?);
            }
        }
        operands.push(self.after("else", Self::expr)?.unwrap_or(Expr::Null));
        self.expect("end").map(|()| Expr::Form(Form::Case { has_subject }, operands))
    }

    /// Parses the arguments of a function that has keywords between them.
    fn special_arguments(&mut self, name: &str) -> Result<Expr> {
        let second = |parser: &mut Self, word| parser.expect(word).and_then(|()| parser.expr());
        Ok(match name {
            "cast" => {
                let operand = Box::new(self.expr()?);
                self.expect("as")?;
                Expr::Cast(operand, Box::new(self.type_name()?))
            }
            "nullif" => Expr::Form(Form::NullIf, vec![self.expr()?, second(self, ",")?]),
            "extract" => {
                let field = Expr::String(self.option_value()?, Place::default());
                call(name, vec![field, second(self, "from")?])
            }
            "position" => {
                let part = self.above(Precedence::Pattern)?;
                call(name, vec![second(self, "in")?, part])
            }
            "normalize" => {
                let mut arguments = vec![self.expr()?];
                arguments.extend(self.after(",", Self::normal_form)?);
                call(name, arguments)
            }
            "trim" => {
                let name =
                    self.choose(&[("leading", "ltrim"), ("trailing", "rtrim"), ("both", "btrim")]);
                self.eat("from");
                let last = self.list(Self::expr)?;
                call(
                    name.unwrap_or("btrim"),
                    self.list_after("from", Self::expr)?.into_iter().chain(last).collect(),
                )
            }
            _ => {
                let mut arguments = self.list(Self::expr)?;
                if name == "substring" && arguments.len() == 1 && self.eat("similar") {
                    arguments.extend([self.expr()?, second(self, "escape")?]);
                    return Ok(call(name, arguments));
                }
                arguments.extend(self.after("placing", Self::expr)?);
                let (mut start, count) =
                    (self.after("from", Self::expr)?, self.after("for", Self::expr)?);
                if start.is_none() && count.is_some() {
                    start = self.after("from", Self::expr)?.or(Some(Expr::Number("1".to_owned())));
                }
                call(name, arguments.into_iter().chain(start).chain(count).collect())
            }
        })
    }
}
