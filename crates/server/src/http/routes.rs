//! The routes of the HTTP endpoint.
//!
//! A shard that does not answer within two seconds is not healthy. A node that opens its logs is
//! healthy, and not ready.

use std::sync::Arc;

use hyper::StatusCode;
use prometheus_client::registry::Registry;

use super::{
    exchange::{Answer, Question},
    guard::{Caller, Content, Guard},
    history::History,
    shards::Shards,
};
use crate::{
    invitation::{Invitations, JoinError},
    metrics::{ShardReport, text},
    web::{OverviewCache, PAGE},
};

/// The media type of Prometheus's text format.
const METRICS_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

const OPENING: &str = "the logs are being opened";

/// Answers the requests of the endpoint.
pub(crate) struct Routes {
    pub(crate) guard: Guard,
    pub(crate) shards: Shards,
    pub(crate) history: History,
    pub(crate) invitations: Invitations,
    pub(crate) overviews: Arc<OverviewCache>,
    /// The metrics of the other parts of the process.
    pub(crate) registry: Registry,
}

impl Routes {
    pub(super) async fn answer(&self, caller: Caller, question: &Question) -> Answer {
        self.route(caller, question).await.unwrap_or_else(|failure| failure)
    }

    async fn route(&self, caller: Caller, question: &Question) -> Result<Answer, Answer> {
        let admit = |content| self.guard.admit(caller, question.token, content, &self.shards);
        match question.path.as_str() {
            "/healthz" => self.health().await,
            "/readyz" => self.readiness().await,
            "/" => {
                admit(Content::Page).await?;
                Ok(Answer::ok("text/html; charset=utf-8", PAGE))
            }
            "/cluster.json" => {
                admit(Content::Overview).await?;
                let overview = self.overviews.latest().await;
                let overview = overview.map_err(|error| unavailable(&error.to_string()))?;
                Ok(Answer::ok("application/json", overview))
            }
            "/history.json" => {
                admit(Content::Metrics).await?;
                Ok(Answer::ok("application/json", self.history.to_json()))
            }
            path if let Some(ticket) = path.strip_prefix("/join/") => {
                admit(Content::Page).await?;
                self.join(caller, ticket).await
            }
            "/metrics" => {
                admit(Content::Metrics).await?;
                self.metrics().await
            }
            _ => Err(Answer::text(StatusCode::NOT_FOUND, "see /, /metrics, /healthz and /readyz")),
        }
    }

    async fn join(&self, caller: Caller, ticket: &str) -> Result<Answer, Answer> {
        match self.invitations.redeem(ticket).await {
            Ok((node, welcome)) => {
                tracing::info!("{} has used the token of {node}", caller.address);
                self.guard.record_join(caller, node);
                Ok(Answer::ok("text/plain", welcome))
            }
            Err(JoinError::Refused(message)) => Err(self.guard.refuse_join(caller, message)),
            Err(other) => Err(unavailable(&other.to_string())),
        }
    }

    async fn health(&self) -> Result<Answer, Answer> {
        if !self.shards.have_opened() {
            return Ok(Answer::text(StatusCode::OK, OPENING));
        }
        self.shards.ping().await.map_err(silent)?;
        Ok(Answer::text(StatusCode::OK, "healthy"))
    }

    async fn readiness(&self) -> Result<Answer, Answer> {
        let reports = self.reports().await?;
        let reasons: Vec<_> = reports.iter().filter_map(ShardReport::not_ready).collect();
        match reasons[..] {
            [] => Ok(Answer::text(StatusCode::OK, "ready")),
            _ => Err(unavailable(&reasons.join("\n"))),
        }
    }

    async fn metrics(&self) -> Result<Answer, Answer> {
        match text(self.reports().await?, &self.registry) {
            Ok(text) => Ok(Answer::ok(METRICS_TYPE, text)),
            Err(error) => Err(Answer::text(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string())),
        }
    }

    async fn reports(&self) -> Result<Vec<ShardReport>, Answer> {
        if !self.shards.have_opened() {
            return Err(unavailable(OPENING));
        }
        self.shards.reports().await.map_err(silent)
    }
}

fn silent(shard: usize) -> Answer {
    unavailable(&format!("shard {shard} does not answer"))
}

fn unavailable(reason: &str) -> Answer {
    Answer::text(StatusCode::SERVICE_UNAVAILABLE, reason)
}
