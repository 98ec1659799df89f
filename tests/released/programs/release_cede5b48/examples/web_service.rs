//! A web service that counts the visits of pages. It keeps nothing itself, so any number of its
//! processes can run.
//!
//! `cargo run -p palisade --example web_service -- ADDRESS`, then
//! `curl -X POST localhost:8080/visits/home`. The address is that of a database, `mem:` by default.
#![allow(clippy::print_stdout, reason = "it shows what it does")]

use axum::{
    Router,
    extract::{Path, State},
    http::StatusCode,
    response::{IntoResponse, Response},
    routing::get,
};
use palisade::{Client, ClientError, ErrorKind, Table};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let address = std::env::args().nth(1).unwrap_or_else(|| "mem:".to_owned());
    let db = palisade::open(&address).await?;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:8080").await?;
    println!("listening on {}", listener.local_addr()?);
    Ok(axum::serve(listener, service(&db).await?).await?)
}

type Visits = Table<String, u64>;

/// Returns the routes of the service.
pub(crate) async fn service(db: &Client) -> Result<Router, ClientError> {
    let visits = Visits::open(db, "visits").await?;
    let routes = Router::new().route("/visits/{page}", get(read).post(visit));
    Ok(routes.with_state((db.clone(), visits)))
}

async fn read(
    State((_, visits)): State<(Client, Visits)>,
    Path(page): Path<String>,
) -> Result<String, Failure> {
    Ok(visits.get(page).await?.unwrap_or(0).to_string())
}

/// Counts a visit. The transaction runs again if another one counts at the same time.
async fn visit(
    State((db, visits)): State<(Client, Visits)>,
    Path(page): Path<String>,
) -> Result<String, Failure> {
    let count = db.transact(async |tx| {
        let count = visits.get_for_update(tx, &page).await?.unwrap_or(0) + 1;
        visits.put_in(tx, &page, &count).await?;
        Ok::<_, ClientError>(count)
    });
    Ok(count.await?.to_string())
}

/// The response to a request that has failed.
struct Failure(ClientError);

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        Self(error)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let status = match self.0.kind() {
            // The visit may have been counted. To count it again would be wrong.
            ErrorKind::UnknownOutcome => StatusCode::GATEWAY_TIMEOUT,
            ErrorKind::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        (status, self.0.to_string()).into_response()
    }
}
