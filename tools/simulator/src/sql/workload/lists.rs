//! Transactions that append to lists and read them, in each form that SQL has for that.
//!
//! A list is the row of `lists` with its key, and an absent row is an empty list. Column `v` has
//! the elements, `last` the newest one, and `bucket` follows from the key. The keys in use move up
//! with the elements, so that lists stay short, and inserts keep finding absent rows.

use std::{collections::BTreeMap, fmt::Write, ops::RangeInclusive};

use palisade_history::Step;

use super::{
    connection::{Answer, Connection, Result},
    recording::{Block, run_lone},
};

/// The keys in use at one time.
const ACTIVE_KEYS: u32 = 6;

/// The keys in use move up by one after so many elements.
const ELEMENTS_PER_KEY: u64 = 8;

const KEYS_PER_BUCKET: u32 = 3;

/// An advisory lock that some transactions take first.
const ADVISORY_LOCK: u32 = 2;

/// One statement that may be a whole transaction.
#[derive(Clone, Debug)]
pub(super) enum Operation {
    Get(u32),
    GetForUpdate(u32),
    Scan(RangeInclusive<u32>),
    /// Reads the lists of a bucket, through an index if there is one.
    ScanBucket(u32),
    /// Creates a list, and fails if it exists.
    Insert(Append),
    /// Creates two lists, and fails if one exists.
    Copy([Append; 2]),
    /// Appends to a list if it exists.
    Update(Append),
    Upsert(Append),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Append {
    pub(super) key: u32,
    pub(super) element: u64,
}

impl From<Append> for Step {
    fn from(Append { key, element }: Append) -> Self {
        Self::Append { key, element }
    }
}

/// Runs one transaction, and adds it to the history.
pub(super) async fn run_transaction(connection: &mut Connection) -> Result<()> {
    match connection.random.u8(0..6) {
        0 | 1 => {
            let operation = Operation::draw(connection);
            run_lone_operation(connection, &operation).await
        }
        2 => {
            let mut block = Block::begin_implicitly(connection);
            let result = block.run_pipeline().await;
            block.end(result).await
        }
        _ => {
            let mut block = Block::begin(connection, "BEGIN").await?;
            let result = block.run_random_parts().await;
            block.end(result).await
        }
    }
}

/// Appends to a list, in a statement that only a fault can make fail.
pub(super) async fn append(connection: &mut Connection) -> Result<()> {
    let upsert = Operation::Upsert(Append::draw(connection));
    run_lone_operation(connection, &upsert).await
}

pub(super) async fn run_lone_operation(
    connection: &mut Connection,
    operation: &Operation,
) -> Result<()> {
    let appends = operation.appends().iter().copied().map(Step::from).collect();
    run_lone(connection, appends, async |connection| operation.run(connection).await).await
}

/// Returns the lowest key in use.
fn first_key(connection: &Connection) -> u32 {
    let last_element = connection.workload.history.borrow().last_element();
    u32::try_from(last_element / ELEMENTS_PER_KEY).expect("a run is short")
}

/// Returns all keys that any statement so far may have written.
pub(super) fn all_keys(connection: &Connection) -> RangeInclusive<u32> {
    0..=first_key(connection) + 2 * ACTIVE_KEYS
}

fn draw_key(connection: &mut Connection) -> u32 {
    first_key(connection) + connection.random.u32(..ACTIVE_KEYS)
}

fn draw_keys(connection: &mut Connection) -> RangeInclusive<u32> {
    let first = draw_key(connection);
    first..=first + connection.random.u32(..ACTIVE_KEYS)
}

/// Returns a read of each of the keys, given the rows `(k, v)` of those that exist.
pub(super) fn reads(keys: RangeInclusive<u32>, rows: &[Vec<String>]) -> Vec<Step> {
    let mut lists = BTreeMap::new();
    for row in rows {
        let key: u32 = row[0].parse().expect("a key is a number");
        let elements = row[1].split(',').map(|it| it.parse().expect("an element is a number"));
        let is_new = lists.insert(key, Vec::from_iter(elements)).is_none();
        assert!(is_new && keys.contains(&key), "a query for {keys:?} returns {rows:?}");
    }
    keys.map(|key| Step::Read { key, list: lists.remove(&key).unwrap_or_default() }).collect()
}

impl Append {
    pub(super) fn draw(connection: &mut Connection) -> Self {
        let key = draw_key(connection);
        Self::to(key, connection)
    }

    /// Draws an append whose list probably does not exist.
    fn draw_first(connection: &mut Connection) -> Self {
        let key = draw_key(connection) + ACTIVE_KEYS - 1;
        Self::to(key, connection)
    }

    fn to(key: u32, connection: &Connection) -> Self {
        Self { key, element: connection.workload.history.borrow_mut().new_element() }
    }

    /// Runs a text with the parameters key, element as text, element as number, and bucket.
    async fn insert(self, text: &str, connection: &mut Connection) -> Result<Answer> {
        let Self { key, element } = self;
        connection.run(text, &[&key, &element, &element, &(key / KEYS_PER_BUCKET)]).await
    }

    /// Returns the steps of a statement that has found the list empty.
    fn as_first(self) -> [Step; 2] {
        [Step::Read { key: self.key, list: Vec::new() }, self.into()]
    }
}

impl Operation {
    pub(super) fn draw(connection: &mut Connection) -> Self {
        match connection.random.u8(0..12) {
            0 | 1 => Self::Get(draw_key(connection)),
            2 => Self::GetForUpdate(draw_key(connection)),
            3 => Self::Scan(draw_keys(connection)),
            4 => Self::ScanBucket(draw_key(connection) / KEYS_PER_BUCKET),
            5 => Self::Insert(Append::draw_first(connection)),
            6 => {
                let first = Append::draw_first(connection);
                Self::Copy([first, Append::to(first.key + 1, connection)])
            }
            7 | 8 => Self::Update(Append::draw(connection)),
            _ => Self::Upsert(Append::draw(connection)),
        }
    }

    /// Returns what it may append.
    fn appends(&self) -> &[Append] {
        match self {
            Self::Get(_) | Self::GetForUpdate(_) | Self::Scan(_) | Self::ScanBucket(_) => &[],
            Self::Insert(append) | Self::Update(append) | Self::Upsert(append) => {
                std::slice::from_ref(append)
            }
            Self::Copy(appends) => appends,
        }
    }

    /// Returns a statement that reads and locks as this one does, if that is one key.
    fn with_same_key(&self) -> Option<String> {
        Some(match self {
            Self::Get(key) => format!("SELECT v FROM lists WHERE k = {key}"),
            Self::GetForUpdate(key) => format!("SELECT v FROM lists WHERE k = {key} FOR UPDATE"),
            Self::Update(Append { key, .. }) => format!("UPDATE lists SET v = '' WHERE k = {key}"),
            Self::Insert(Append { key, element }) => {
                format!("INSERT INTO lists (k, v, last, bucket) VALUES ({key}, '', {element}, 0)")
            }
            Self::Scan(_) | Self::ScanBucket(_) | Self::Copy(_) | Self::Upsert(_) => return None,
        })
    }

    /// Returns the steps that its answer shows.
    pub(super) async fn run(&self, connection: &mut Connection) -> Result<Vec<Step>> {
        Ok(match self {
            &Self::Get(key) => {
                let text = "SELECT k, v FROM lists WHERE k = $1";
                reads(key..=key, &connection.run(text, &[&key]).await?.rows)
            }
            &Self::GetForUpdate(key) => {
                let text = "SELECT k, v FROM lists WHERE k = $1 FOR UPDATE";
                reads(key..=key, &connection.run(text, &[&key]).await?.rows)
            }
            Self::Scan(keys) => {
                let text = "SELECT k, v FROM lists WHERE k BETWEEN $1 AND $2";
                reads(keys.clone(), &connection.run(text, &[keys.start(), keys.end()]).await?.rows)
            }
            Self::ScanBucket(bucket) => {
                // No row has a negative bucket, but their spans share the request.
                let text = match bucket % 2 {
                    0 => "SELECT k, v FROM lists WHERE bucket = $1",
                    _ => "SELECT k, v FROM lists WHERE bucket IN (-9, -7, $1)",
                };
                let first = bucket * KEYS_PER_BUCKET;
                reads(
                    first..=first + KEYS_PER_BUCKET - 1,
                    &connection.run(text, &[bucket]).await?.rows,
                )
            }
            &Self::Insert(append) => {
                let text = "INSERT INTO lists (k, v, last, bucket) VALUES ($1, $2, $3, $4)";
                append.insert(text, connection).await?;
                append.as_first().into()
            }
            Self::Copy(appends) => {
                let mut data = String::new();
                for Append { key, element } in appends {
                    _ = writeln!(data, "{key}\t{element}\t{element}\t{}", key / KEYS_PER_BUCKET);
                }
                connection.copy("COPY lists (k, v, last, bucket) FROM STDIN", data).await?;
                appends.iter().flat_map(|append| append.as_first()).collect()
            }
            &Self::Update(append @ Append { key, element }) => {
                let text = "UPDATE lists SET v = v || ',' || $2, last = $3 WHERE k = $1 \
                    RETURNING k, v";
                let rows = connection.run(text, &[&key, &element, &element]).await?.rows;
                let appended = (!rows.is_empty()).then(|| append.into());
                appended.into_iter().chain(reads(key..=key, &rows)).collect()
            }
            &Self::Upsert(append) => {
                let text = "INSERT INTO lists (k, v, last, bucket) VALUES ($1, $2, $3, $4) \
                    ON CONFLICT (k) DO UPDATE SET v = lists.v || ',' || excluded.v, \
                    last = excluded.last";
                append.insert(text, connection).await?;
                vec![append.into()]
            }
        })
    }
}

impl Block<'_> {
    async fn run_random_parts(&mut self) -> Result<()> {
        if self.connection.random.u8(0..16) == 0 {
            self.connection.run("SELECT pg_advisory_xact_lock($1)", &[&ADVISORY_LOCK]).await?;
        }
        for _ in 0..self.connection.random.u8(1..=3) {
            match self.connection.random.u8(0..10) {
                0 => self.append_through_client().await?,
                1 => self.append_through_setting().await?,
                2 => self.read_through_cursor().await?,
                3 => self.run_under_savepoint().await?,
                4 | 5 => self.run_pipeline().await?,
                _ => self.run_random_operation().await?,
            }
        }
        Ok(())
    }

    async fn run_random_operation(&mut self) -> Result<()> {
        let operation = Operation::draw(self.connection);
        self.steps.extend(operation.run(self.connection).await?);
        self.connection.think(self.connection.workload.think_us / 4).await;
        Ok(())
    }

    /// Runs some operations, each of which sees those behind it.
    async fn run_pipeline(&mut self) -> Result<()> {
        let count = self.connection.random.usize(2..=4);
        let operations = Vec::from_iter((0..count).map(|_| Operation::draw(self.connection)));
        for (at, operation) in operations.iter().enumerate() {
            let later = operations[at + 1..].iter().map_while(Operation::with_same_key);
            self.connection.announced = later.collect();
            self.steps.extend(operation.run(self.connection).await?);
        }
        Ok(())
    }

    /// Reads a list without a lock, and writes it back with one more element.
    async fn append_through_client(&mut self) -> Result<()> {
        let append @ Append { key, element } = Append::draw(self.connection);
        let answer = self.connection.run("SELECT k, v FROM lists WHERE k = $1", &[&key]).await?;
        self.steps.extend(reads(key..=key, &answer.rows));
        let Some(row) = answer.rows.first() else { return Ok(()) };
        self.connection.think(self.connection.workload.think_us).await;
        let text = "UPDATE lists SET v = $2, last = $3 WHERE k = $1";
        self.connection.run(text, &[&key, &format!("{},{element}", row[1]), &element]).await?;
        self.steps.push(append.into());
        Ok(())
    }

    /// Does the same through a setting, whose value the client never sees.
    async fn append_through_setting(&mut self) -> Result<()> {
        let append @ Append { key, element } = Append::draw(self.connection);
        let text = "SELECT set_config('my.list', v, true) IS NOT NULL FROM lists WHERE k = $1";
        if self.connection.run(text, &[&key]).await?.rows.is_empty() {
            self.steps.push(Step::Read { key, list: Vec::new() });
            return Ok(());
        }
        self.connection.think(self.connection.workload.think_us).await;
        let text = "UPDATE lists SET v = current_setting('my.list') || ',' || $2, last = $3 \
            WHERE k = $1";
        self.connection.run(text, &[&key, &element, &element]).await?;
        self.steps.push(append.into());
        Ok(())
    }

    /// A cursor shows the lists as they were at its declaration, despite the statement between its
    /// fetches.
    async fn read_through_cursor(&mut self) -> Result<()> {
        let (keys, declared_at) = (draw_keys(self.connection), self.steps.len());
        let text = "DECLARE c CURSOR FOR SELECT k, v FROM lists WHERE k BETWEEN $1 AND $2";
        self.connection.run(text, &[keys.start(), keys.end()]).await?;
        let mut answer = self.connection.run("FETCH 1 FROM c", &[]).await?;
        self.run_random_operation().await?;
        answer.rows.extend(self.connection.run("FETCH ALL FROM c", &[]).await?.rows);
        self.connection.run("CLOSE c", &[]).await?;
        self.steps.splice(declared_at..declared_at, reads(keys, &answer.rows));
        Ok(())
    }

    /// Runs some statements, and keeps or undoes them. The transaction goes on after their errors.
    async fn run_under_savepoint(&mut self) -> Result<()> {
        let first_step = self.steps.len();
        self.connection.run("SAVEPOINT s", &[]).await?;
        let has_succeeded = self.run_pipeline().await.is_ok();
        if has_succeeded && self.connection.random.bool() {
            return self.connection.run("RELEASE s", &[]).await.map(drop);
        }
        self.connection.run("ROLLBACK TO s", &[]).await?;
        self.undo_appends_from(first_step);
        Ok(())
    }

    /// Removes some appends from the steps. The reads between them stay, without those elements.
    fn undo_appends_from(&mut self, first_step: usize) {
        let mut undone = Vec::new();
        for step in self.steps.split_off(first_step) {
            match step {
                Step::Append { element, .. } => undone.push(element),
                Step::Read { key, mut list } => {
                    list.retain(|element| !undone.contains(element));
                    self.steps.push(Step::Read { key, list });
                }
            }
        }
    }
}
