//! Sessions of SQL in a quiet cluster.

use std::{future::pending, rc::Rc};

use bytes::Buf;
use palisade_replication::Planted;
use palisade_simulator::{Parameters, Trace, World};
use palisade_sql::{Admission, Error, Header, Output, Session, Settings, Shared, Store};
use palisade_wire::Mode;

use super::{SECOND_US, driver::Driver};

/// The first field of each row.
#[derive(Default)]
struct FirstFields(Vec<String>);

impl Output for FirstFields {
    async fn send(&mut self, _: Option<Header<'_>>, mut all: &[u8], _: u64) -> Result<bool, Error> {
        while all.has_remaining() {
            let (_tag, length) = (all.get_u8(), all.get_u32() as usize);
            let mut row = all.split_off(..length - 4).unwrap();
            let (_fields, length) = (row.get_u16(), row.get_u32() as usize);
            self.0.push(String::from_utf8(row[..length].to_vec()).unwrap());
        }
        Ok(true)
    }
}

/// Returns the rows or the tag of the last statement, or the code of an error.
pub(crate) async fn answer(session: &mut Session, text: &str) -> String {
    let run = async |session: &mut Session| {
        let (mut statements, mut answer) = (session.parse(text)?.into_iter(), String::new());
        while let Some(statement) = statements.next() {
            let (mut rows, is_last) = (FirstFields::default(), statements.len() == 0);
            let end = session.execute(&statement.into(), &mut rows, is_last, pending()).await?;
            answer = if rows.0.is_empty() { end.tag.unwrap() } else { rows.0.join(" ") };
        }
        session.sync(pending()).await.map(|()| answer)
    };
    let result: Result<String, Error> = run(session).await;
    result.inspect_err(|_| session.fail()).unwrap_or_else(|error| error.code.as_str().to_owned())
}

/// Returns a cluster of three nodes, and a store for its sessions.
pub(crate) fn start(mode: Mode) -> (Driver, Rc<Store>) {
    let quiet = Parameters::quiet(7, 3, 1, 1, Some(mode));
    let mut world = World::new(Parameters { callers: 0, ..quiet }, Trace::Off);
    world.run_for(2 * SECOND_US);
    let mut driver = Driver::new(world);
    let client = driver.client.clone();
    let store = driver.run(Store::connect(&client, Shared::default(), Planted::default()));
    (driver, Rc::new(store.unwrap()))
}

/// Opens a session with a process id.
pub(crate) fn open(driver: &mut Driver, store: &Rc<Store>, id: u32) -> Session {
    let admission = Admission::unconnected(id);
    driver.run(Session::open(store.clone(), "postgres", Settings::new("ada"), admission)).unwrap()
}
