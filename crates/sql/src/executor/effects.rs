//! The volatile functions. A later try of a statement gets the values of the earlier ones.

use std::{iter, rc::Rc, time::Duration};

use palisade_sql_plan::{
    catalog::{Namespace, Object, Oid, ROWS, Sequence, keys::Keys},
    functions::has_database_right,
    syntax::ast::ObjectKind,
};
use palisade_sql_values::{
    error::{Code, Result},
    functions::{Call, Effect, uuid_with_version},
    types::Value,
};

use super::{
    descriptions,
    execution::Execution,
    session_values::{Effects, SettingChange},
    view_text,
};
use crate::environment::Environment;

/// The time from the Gregorian reform, at which UUIDs begin, to the year 2000.
const UUID_EPOCH_US: i64 = 13_165_977_600_000_000;

const MAX_RANDOM_BYTES: i64 = 1024;

fn random_uuid(environment: &Environment) -> Value {
    uuid_with_version(4, environment.random_u128()).into()
}

/// Returns a UUID of version 1. The bit for multicast marks its address as a random one.
fn time_uuid(environment: &Environment) -> Value {
    let ticks = (environment.timestamp_us() + UUID_EPOCH_US) as u128 * 10;
    let time = (ticks & 0xffff_ffff) << 32 | (ticks >> 32 & 0xffff) << 16 | ticks >> 48;
    uuid_with_version(1, time << 64 | environment.random_u128() >> 64 | 1 << 40).into()
}

fn random_bytes(environment: &Environment, count: i64) -> Result<Value> {
    if !(1..=MAX_RANDOM_BYTES).contains(&count) {
        fail!(ExternalRoutine, "Length not in range");
    }
    let bytes = iter::repeat_with(|| environment.random_u128().to_be_bytes()).flatten();
    Ok(Vec::from_iter(bytes.take(count as usize)).into())
}

/// PostgreSQL keeps further files for a table, which Palisade lacks.
fn size_of_other_fork(name: &str) -> Result<Value> {
    if !matches!(name, "fsm" | "vm" | "init") {
        fail!(InvalidParameter, "invalid fork name");
    }
    Ok(0.into())
}

async fn sleep(environment: &Environment, seconds: f64) -> Result<Value> {
    environment.sleep(Duration::try_from_secs_f64(seconds.min(1e9)).unwrap_or_default()).await;
    Ok("".into())
}

impl Execution<'_> {
    pub(super) async fn effect(&self, effect: Effect, call: &Call<'_>) -> Result<Value> {
        let arguments = call.arguments;
        if arguments.iter().any(Value::is_null) {
            return Ok(Value::Null);
        }
        let (effects, key) = (&mut *self.effects.borrow_mut(), (effect, 0));
        let environment = &self.environment;
        let undefined = |name| error!(WrongState, "{name} is not yet defined in this session");
        match effect {
            Effect::Random => {
                effects.once(key, async { Ok(environment.random_fraction().into()) }).await
            }
            Effect::Uuid => effects.once(key, async { Ok(random_uuid(environment)) }).await,
            Effect::TimeUuid => effects.once(key, async { Ok(time_uuid(environment)) }).await,
            Effect::RandomBytes => {
                // A replay must not return bytes that were drawn for another count.
                let count = arguments[0].int();
                let key = (effect, count.into());
                effects.once(key, async { random_bytes(environment, count) }).await
            }
            Effect::Clock => {
                effects.once(key, async { Ok(environment.timestamp_us().into()) }).await
            }
            Effect::StatementTime => Ok(self.inputs.started_us.into()),
            Effect::ProcessId => Ok(effects.session.process_id().into()),
            Effect::BlockingSessions | Effect::IsBlocked => {
                let (own, key) =
                    (effects.session.activity.clone(), (effect, arguments[0].int().into()));
                effects.once(key, Box::pin(self.blockers(&own, arguments))).await
            }
            Effect::CancelSession | Effect::TerminateSession => {
                let (own, key) =
                    (effects.session.activity.clone(), (effect, arguments[0].int().into()));
                // A replay must not reach a session that the client knows nothing of.
                effects.recorded.admit_call(key)?;
                effects.once(key, Box::pin(self.signal(&own, arguments))).await
            }
            // Each statement takes a new look at the sessions.
            Effect::ClearStatistics => Ok("".into()),
            Effect::Sleep => effects.once(key, sleep(environment, arguments[0].float())).await,
            Effect::SleepFor => {
                let seconds = arguments[0].interval().total_us() as f64 / 1e6;
                effects.once(key, sleep(environment, seconds)).await
            }
            Effect::SleepUntil => {
                let seconds = (arguments[0].int() as f64 - environment.timestamp_us() as f64) / 1e6;
                effects.once(key, sleep(environment, seconds)).await
            }
            Effect::Size { .. }
                if let Some(fork) = arguments.get(1)
                    && fork.text() != "main" =>
            {
                size_of_other_fork(fork.text())
            }
            Effect::Size { of_own, of_indexes } => {
                effects.once(key, self.size(arguments[0].int() as Oid, of_own, of_indexes)).await
            }
            Effect::DatabaseRight => {
                let store = self.transaction.borrow().store.clone();
                let is_meant = |name: &str, id| match &arguments[arguments.len() - 2] {
                    Value::Text(meant) => *name == **meant,
                    meant => id == meant.oid(),
                };
                let found = Box::pin(store.described_databases(&is_meant)).await?;
                Ok(has_database_right(call, found.first())?.into())
            }
            Effect::DatabaseSize => {
                effects.once(key, Box::pin(self.database_size(&arguments[0]))).await
            }
            Effect::ShowExpression => descriptions::expression(self.namespace, arguments),
            Effect::ShowIndex => descriptions::index(self.namespace, arguments),
            Effect::ShowConstraint => descriptions::constraint(self.namespace, arguments),
            Effect::ShowRule => view_text::of_rule(self.namespace, arguments),
            Effect::ShowView => view_text::of_view(self.namespace, arguments),
            Effect::ReservedValue => self.reserved_value(effects, &arguments[0]).await,
            Effect::Lock { .. } | Effect::Unlock | Effect::UnlockAll => {
                self.advisory(effects, effect, arguments).await
            }
            Effect::LastValue => {
                let last = effects.session.last.filter(|id| !self.is_dropped(*id));
                last.map(|id| effects.session.current[&id].into())
                    .ok_or_else(|| undefined("lastval"))
            }
            Effect::CurrentValue => {
                let current = effects.session.current.get(&self.sequence(&arguments[0])?.id);
                current.map(|it| Value::from(*it)).ok_or_else(|| undefined("currval"))
            }

            Effect::NextValue => self.next_value(effects, &arguments[0]).await,
            Effect::SetValue => self.set_value(effects, arguments).await,
            Effect::GetSetting => match effects.settings.get(arguments[0].text()) {
                Err(error)
                    if error.code == Code::UndefinedObject
                        && arguments.get(1).is_some_and(Value::is_true) =>
                {
                    Ok(Value::Null)
                }
                found => Ok(found?.into()),
            },
            Effect::SetSetting => {
                let name = arguments[0].text();
                effects.settings.change(SettingChange {
                    name: name.to_owned(),
                    value: arguments[1].text().to_owned(),
                    is_local: arguments[2].is_true(),
                })?;
                Ok(effects.settings.get(name)?.into())
            }
        }
    }

    /// Returns the committed bytes of a table or an index, and those of a table's indexes.
    async fn size(&self, id: Oid, of_own: bool, of_indexes: bool) -> Result<Value> {
        let (catalog, store) = (&self.namespace.catalog, self.transaction.borrow().store.clone());
        let Some(table) = catalog.get(id) else { return Ok(Value::Null) };
        let indexes =
            table.indexes.iter().filter(|it| !it.holds_rows()).map(|it| (it.id, it.number));
        let mut bytes = 0;
        for (part, number) in indexes.chain([(table.id, ROWS)]) {
            if part == id && of_own || part != id && table.id == id && of_indexes {
                bytes += store
                    .measure(catalog.keys.prefix(&[table.id, number]), [usize::MAX; 2])
                    .await?[1];
            }
        }
        Ok(bytes.into())
    }

    /// Returns the committed bytes of the database with a name or an id.
    async fn database_size(&self, database: &Value) -> Result<Value> {
        let store = self.transaction.borrow().store.clone();
        let keys = match database {
            Value::Text(name) => store.keys(name).await?,
            id if store.databases().await?.ids().values().any(|own| *own == id.int() as Oid) => {
                Keys(id.int() as Oid)
            }
            _ => return Ok(Value::Null),
        };
        let [_, bytes] = store.measure(keys.prefix(&[]), [usize::MAX; 2]).await?;
        Ok(bytes.into())
    }

    /// Returns true if strict checks find that a sequence no longer exists.
    fn is_dropped(&self, sequence: Oid) -> bool {
        let is_dropped =
            self.namespace.catalog.get(sequence).is_none() && self.namespace.settings.is_strict();
        self.transaction.borrow_mut().rely_on(&[], is_dropped);
        is_dropped
    }

    /// Sees the changes of this statement too.
    fn sequence(&self, name: &Value) -> Result<Rc<Object>> {
        let namespace = Namespace {
            catalog: self.transaction.borrow().catalog.clone(),
            ..self.namespace.clone()
        };
        namespace.object(name.int() as Oid, ObjectKind::Sequence)
    }

    async fn advisory(
        &self,
        effects: &mut Effects<'_>,
        effect: Effect,
        arguments: &[Value],
    ) -> Result<Value> {
        let (locks, store) =
            (effects.session.locks.clone(), self.transaction.borrow().store.clone());
        let name = match arguments {
            [high, low] => {
                1 << 64 | i128::from(high.int() as u32) << 32 | i128::from(low.int() as u32)
            }
            _ => arguments.first().map_or(0, Value::int).into(),
        };
        let key = self.namespace.catalog.keys.advisory_lock(name);
        let activity = effects.session.activity.clone();
        let call = async {
            Ok(match effect {
                Effect::Lock { waits, is_of_session } => {
                    let lock = locks.lock(&store, &key, waits, is_of_session);
                    if waits {
                        let _shown = activity.show_wait(name);
                        self.transaction.borrow().watch_advisory(&key).over(lock).await?;
                        "".into()
                    } else {
                        lock.await?.into()
                    }
                }
                Effect::Unlock => locks.unlock(Some(&key)).into(),
                _ => {
                    locks.unlock(None);
                    "".into()
                }
            })
        };
        effects.recorded.admit_call((effect, name))?;
        let result = effects.once((effect, name), call).await;
        effects.session.show_advisory_locks();
        result
    }

    async fn reserved_value(&self, effects: &mut Effects<'_>, name: &Value) -> Result<Value> {
        let sequence = self.sequence(name)?.sequence().expect("it is one");
        let (store, keys) = (self.transaction.borrow().store.clone(), self.namespace.catalog.keys);
        let last =
            async { Ok(sequence.last(store.reserved(keys, sequence.counter).await?).into()) };
        effects.once((Effect::ReservedValue, sequence.counter.into()), last).await
    }

    async fn next_value(&self, effects: &mut Effects<'_>, name: &Value) -> Result<Value> {
        let (object, store) = (self.sequence(name)?, self.transaction.borrow().store.clone());
        let sequence = object.sequence().expect("it is one");
        self.transaction.borrow_mut().rely_on_sequence(object.guard());
        let (keys, user) = (self.namespace.catalog.keys, &self.namespace.settings.user);
        let left_from = |count| sequence.values_left(count);
        let next =
            async { Ok(store.count(keys, sequence.counter, user, left_from).await?.0.into()) };
        let count = effects.once((Effect::NextValue, sequence.counter.into()), next).await?;
        let Some(value) = sequence.value(count.int()) else {
            fail!(SequenceLimit, "nextval: reached the limit of sequence \"{}\"", object.name)
        };
        effects.session.current.insert(*effects.session.last.insert(object.id), value);
        Ok(value.into())
    }

    async fn set_value(&self, effects: &mut Effects<'_>, arguments: &[Value]) -> Result<Value> {
        let (object, value, is_called) = (
            self.sequence(&arguments[0])?,
            arguments[1].int(),
            arguments.get(2).is_none_or(Value::is_true),
        );
        let Sequence { min, max, .. } = object.sequence().expect("it is one");
        if !(min..=max).contains(&value) {
            fail!(
                OutOfRange,
                "setval: value {value} is out of bounds for sequence \"{}\" ({min}..{max})",
                object.name
            );
        }
        let transaction = &mut **self.transaction.borrow_mut();
        effects.restart(transaction, &object, (value, is_called)).await?;
        if is_called {
            effects.session.current.insert(object.id, value);
        }
        Ok(value.into())
    }
}
