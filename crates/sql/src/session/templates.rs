//! The plans that a session keeps for texts with constants, by their [shapes](Shape).
//!
//! Invariant: a template only saves work. If anything fails with it before the statement runs, that
//! statement is parsed and bound as it was written, and reports its own error.

use std::{
    cell::{Cell, OnceCell, RefCell},
    ops::Range,
    rc::Rc,
};

use hashbrown::HashMap;
use palisade_sql_plan::{
    binder::bind,
    catalog::Namespace,
    expr::{Evaluation, Expr},
    syntax::{Shape, ast, parse},
};
use palisade_sql_values::{
    memory::has_spare_room,
    types::{Row, Type},
};

use crate::{planning::Plans, store::Store};

/// About the memory of the templates of a session, beyond which the next text displaces all.
const MAX_BYTES: usize = 512 << 10;

/// The templates of a session, by the texts of their shapes.
#[derive(Debug, Default)]
pub(super) struct Templates {
    by_text: HashMap<String, Rc<Template>>,
    bytes: Rc<Cell<usize>>,
}

/// A statement with parameters, which stands for all texts of one shape.
#[derive(Debug)]
pub(super) struct Template {
    pub(super) syntax: Rc<ast::Statement>,
    /// That of the first statement that has needed it.
    pub(super) normalized: OnceCell<String>,
    types: Vec<Type>,
    /// The result of its last binding. `None` within it if the constants make a difference.
    bound: RefCell<Option<(Namespace, Option<Bound>)>>,
    /// That of all templates of its session.
    bytes: Rc<Cell<usize>>,
}

#[derive(Debug)]
struct Bound {
    plans: Rc<Plans>,
    /// The casts that would fail in the planning of a text with constants.
    conversions: Vec<Expr>,
}

/// The template of one statement, with the constants of that.
#[derive(Debug)]
pub(super) struct Instance {
    pub(super) template: Rc<Template>,
    constants: Vec<String>,
}

/// Returns about the memory of a statement with this text, with its tree and its plan.
pub(super) fn statement_bytes(text: &str) -> usize {
    1024 + 32 * text.len()
}

impl Templates {
    /// Returns the instance of a text and its place there, if the text has a shape of valid syntax.
    pub(super) fn instance(&mut self, text: &str) -> Option<(Instance, Range<usize>)> {
        let Shape { text: key, types, constants, bytes } = Shape::of(text)?;
        if self.bytes.get() > MAX_BYTES || !has_spare_room(self.bytes.get(), 0) {
            *self = Self::default();
        }
        let template = match self.by_text.get(&key).filter(|known| known.types == types) {
            Some(known) => known.clone(),
            None => self.add(key, types)?,
        };
        Some((Instance { template, constants }, bytes))
    }

    fn add(&mut self, text: String, types: Vec<Type>) -> Option<Rc<Template>> {
        let (syntax, _) = parse(&text, |parser| parser.statements()).ok()?.pop()?;
        if matches!(syntax, ast::Statement::CreateTableAs(_)) {
            return None;
        }
        self.bytes.update(|bytes| bytes + statement_bytes(&text));
        let (syntax, (normalized, bound)) = (Rc::new(syntax), Default::default());
        let bytes = self.bytes.clone();
        let template = Rc::new(Template { syntax, normalized, types, bound, bytes });
        self.by_text.insert(text, template.clone());
        Some(template)
    }
}

impl Template {
    fn bind(&self, namespace: &Namespace, store: &Store) -> Option<Bound> {
        let plan = bind(&self.syntax, None, Some(&self.types), namespace).ok()?;
        let conversions = plan.conversions()?;
        let plans = Rc::new(Plans::new(plan, namespace, store));
        self.bytes.update(|bytes| bytes + plans.logical.memory_bytes());
        plans.logical.failure.is_none().then_some(Bound { plans, conversions })
    }
}

impl Instance {
    /// Returns the plans of its template and the values of their parameters, if those mean the same
    /// as its own text.
    pub(super) fn plans(&self, namespace: &Namespace, store: &Store) -> Option<(Rc<Plans>, Row)> {
        let mut known = self.template.bound.borrow_mut();
        known.take_if(|(bound_in, _)| !bound_in.means_the_same(namespace));
        let bind = || (namespace.clone(), self.template.bind(namespace, store));
        let Bound { plans, conversions } = known.get_or_insert_with(bind).1.as_ref()?;
        let typed = self.constants.iter().zip(&plans.logical.parameters);
        let values = typed.map(|(text, ty)| ty.parse_text(text, namespace).ok());
        let values: Row = values.collect::<Option<_>>()?;
        let evaluation =
            Evaluation { parameters: &values, ..Evaluation::without_inputs(namespace) };
        let converts = conversions.iter().all(|cast| evaluation.value(cast).is_ok());
        converts.then(|| (plans.clone(), values))
    }
}

#[cfg(test)]
mod tests {
    use palisade_client::block_on;

    use super::*;
    use crate::{Admission, Session, Settings, Shared};

    fn open_session() -> Session {
        block_on(async {
            let client = palisade::open("mem:").await.unwrap();
            let store = Store::connect(&client, Shared::default(), Default::default()).await;
            let (store, settings) = (Rc::new(store.unwrap()), Settings::new("ada"));
            Session::open(store, "postgres", settings, Admission::unconnected(1)).await.unwrap()
        })
    }

    fn plans_of(session: &mut Session, text: &str) -> Rc<Plans> {
        let namespace = Namespace::new(session.catalog.clone(), session.settings().clone(), 0);
        session.parse(text).unwrap()[0].plans(&namespace, &session.store).unwrap()
    }

    #[test]
    fn texts_of_one_shape_share_their_plans_unless_a_constant_matters() {
        let mut session = open_session();
        let mut shares = |condition: &str| {
            let [first, second] = ["1", "2"].map(|digit| {
                let from = "SELECT 1 FROM (VALUES (1::int8, date '2020-1-1')) t (n, d) WHERE";
                plans_of(&mut session, &format!("{from} {}", condition.replace('?', digit)))
            });
            Rc::ptr_eq(&first, &second)
        };
        assert!(shares("n = ?") && shares("d BETWEEN '2020-1-?' AND '2021-1-1'"));
        assert!(!shares("n = ? + 1") && !shares("d = '2020-1-? 00:00'::timestamp"));
    }

    #[test]
    fn large_plan_is_displaced_by_the_next_text() {
        let mut session = open_session();
        let large = Rc::downgrade(&plans_of(&mut session, "SELECT repeat('x', 900000)"));
        assert!(large.upgrade().is_some());
        plans_of(&mut session, "SELECT 1");
        assert!(large.upgrade().is_none());
    }
}
