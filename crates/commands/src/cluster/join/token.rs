//! The token of a new node, and its exchange for a welcome.

use std::{fmt, str::FromStr, time::Duration};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD as BASE64};
use palisade_server::{PORT_DISTANCE, Sealed, Welcome};
use palisade_wire::NodeId;
use rustls::pki_types::CertificateDer;

use crate::{Failure, address::Address, escape::escape, failed, http_client, usage};

const PREFIX: &str = "palisade-join-n";
const TIMEOUT: Duration = Duration::from_secs(15);

/// Its text has these parts, with dots between them. The ticket is the last one.
pub(super) struct Token {
    pub(super) node: NodeId,
    pub(super) key: [u8; 32],
    /// Empty for a cluster without TLS.
    pub(super) authorities: Vec<CertificateDer<'static>>,
    pub(super) ticket: String,
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}.{}.", self.node.0, BASE64.encode(self.key))?;
        self.authorities.iter().try_for_each(|it| write!(f, "{}.", BASE64.encode(it)))?;
        write!(f, "{}.end", self.ticket)
    }
}

impl FromStr for Token {
    type Err = Failure;

    /// Ignores the line breaks that a terminal or a mail has added.
    fn from_str(text: &str) -> Result<Self, Failure> {
        let text = String::from_iter(text.split_whitespace());
        let parse = || {
            let mut parts = text.strip_prefix(PREFIX)?.strip_suffix(".end")?.split('.');
            Some(Self {
                node: NodeId(parts.next()?.parse().ok()?),
                key: BASE64.decode(parts.next()?).ok()?.try_into().ok()?,
                ticket: parts.next_back().filter(|it| BASE64.decode(it).is_ok())?.to_owned(),
                authorities: parts
                    .map(|it| Some(BASE64.decode(it).ok()?.into()))
                    .collect::<Option<_>>()?,
            })
        };
        parse().ok_or_else(|| {
            usage(format!(
                "a token of `palisade node token` has the form {PREFIX}….end: copy all of it"
            ))
        })
    }
}

impl Token {
    /// Asks the nodes at an address, until one sends the welcome.
    pub(super) fn redeem(&self, address: &str) -> Result<Welcome, Failure> {
        let mut causes = Vec::new();
        for page in self.pages(address)? {
            match self.ask(&page) {
                Ok(Ok(welcome)) => return Ok(welcome),
                Ok(Err(refusal)) => causes.push(format!("{page}: {refusal}")),
                Err(error) => causes.push(format!(
                    "{page}: {error}. If the node's web page is elsewhere, give its URL"
                )),
            }
        }
        Err(failed(causes.join("\n")))
    }

    /// Returns the URLs of the web pages of the nodes, as `palisade init` places them.
    fn pages(&self, address: &str) -> Result<Vec<String>, Failure> {
        if address.starts_with("http://") || address.starts_with("https://") {
            return Ok(vec![address.trim_end_matches('/').to_owned()]);
        }
        let Address::Cluster(nodes) = Address::parse(&[address.to_owned()]).map_err(usage)? else {
            return Err(usage(format!("{address} is no cluster")));
        };
        let scheme = if self.authorities.is_empty() { "http" } else { "https" };
        let pages =
            nodes.iter().map(|it| it.host.with_port(it.port.saturating_add(2 * PORT_DISTANCE)));
        Ok(pages.map(|page| format!("{scheme}://{page}")).collect())
    }

    fn ask(&self, page: &str) -> Result<Result<Welcome, String>, ureq::Error> {
        let agent = http_client::agent(&self.authorities, None, TIMEOUT);
        let mut response = agent.get(format!("{page}/join/{}", self.ticket)).call()?;
        let body = response.body_mut().read_to_vec()?;
        Ok(Welcome::open(&body, &self.key).ok_or_else(|| match response.status().is_success() {
            true => "the answer does not belong to this token".to_owned(),
            false => escape(body[..body.len().min(300)].trim_ascii()),
        }))
    }
}
