//! `palisade node token`.

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use clap::{Args, value_parser};
use palisade::{Bytes, Client, ClientError, Commit, Expected, NodeId};
use palisade_map::{Change, Endpoint, Host, Topology};
use palisade_server::{DEFAULT_CLIENT_PORT, Invitation, Sealed, Ticket};
use palisade_wire::AccessRole;
use rustls::pki_types::{CertificateDer, pem::PemObject};
use serde_json::json;

use super::{
    settings::{MAX_PORT, members_at},
    token::Token,
};
use crate::{
    Failure,
    address::Address,
    connection::Connection,
    decoding::read_text,
    failed, ids, lifetime,
    output::{Output, print_error},
    security::cert::issuer::{AUTHORITY_DIR, Issuer, NODE_LIFETIME},
    usage,
    version::require_operator_records,
};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Host name or IP address of the new node [default: that of the replaced one]
    #[arg(long, required_unless_present = "replace")]
    host: Option<Host>,
    /// Its first port for clients. That for peers is 300 above [default: as replaced, or 7000]
    #[arg(long, value_parser = value_parser!(u16).range(1..=MAX_PORT))]
    port: Option<u16>,
    /// Drain and remove this node once the new one has joined
    #[arg(long, value_name = "NODE", value_parser = ids::node)]
    replace: Option<u16>,
    /// Name of its zone [default: that of the replaced node]
    #[arg(long)]
    zone: Option<String>,
    /// How long the token is valid
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = lifetime::parse)]
    expires_in: Duration,
    /// With TLS, the directory of the authority that signs its certificate
    #[arg(long, value_name = "DIR", default_value = AUTHORITY_DIR)]
    authority: PathBuf,
    /// More hosts for its certificate, such as a load balancer
    #[arg(long, value_delimiter = ',', value_name = "HOSTS")]
    cert_hosts: Vec<String>,
    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(arguments: &Arguments, output: Output) -> Result<(), Failure> {
    let Arguments { connection, expires_in, .. } = arguments;
    let admin = connection.credentials.required_key()?;
    if admin.as_ref().is_some_and(|key| key.role() != AccessRole::Admin) {
        return Err(usage("a token for a node needs the admin key"));
    }
    let client = connection.open().await?;
    let topology = client.internal().confirm_topology().await?;
    let (mut invitation, mut authorities) = (arguments.invitation(&topology)?, Vec::new());
    if let Some(file) = connection.credentials.ca_file() {
        invitation.certificate = Some(arguments.certificate(&invitation.address.host)?);
        authorities =
            read_authorities(&file).map_err(|it| failed(format!("{}: {it}", file.display())))?;
    }
    let (mut key, expires_at) = ([0; 32], SystemTime::now() + *expires_in);
    getrandom::fill(&mut key).map_err(failed)?;
    let sealed = invitation.seal(&Invitation::sealing_key(admin.as_ref(), &key)).map_err(failed)?;
    let node = reserve_number(&client, &sealed).await?;
    let ticket = Ticket { node, expires_at, key }.seal(&Ticket::sealing_key(admin.as_ref()));
    let token = Token { node, key, authorities, ticket: ticket.map_err(failed)? }.to_string();
    let (end, cluster) =
        (lifetime::date(lifetime::unix_us(expires_at)), Address::Cluster(connection.endpoints()?));
    print_error(format_args!(
        "This token admits {node} once, until {end}. Keep it secret, and run on {}:\n  \
         palisade join {cluster} TOKEN",
        invitation.address.host
    ));
    output.result(&token, &json!({ "token": token, "node": node, "expires_at": end }))
}

impl Arguments {
    fn invitation(&self, topology: &Topology) -> Result<Invitation, Failure> {
        let replaces = self.replace.map(NodeId);
        let find = |node| {
            let member = topology.members().find(|it| it.node == node);
            member
                .and_then(|it| it.client.first())
                .ok_or_else(|| usage(format!("there is no {node}")))
        };
        let old = replaces.map(find).transpose()?;
        let address = Endpoint {
            host: self.host.as_ref().or(old.map(|it| &it.host)).expect("clap requires one").clone(),
            port: self.port.or(old.map(|it| it.port)).unwrap_or(DEFAULT_CLIENT_PORT),
        };
        if let Some(other) = members_at(topology, &address).pop().filter(|_| old != Some(&address))
        {
            return Err(usage(format!("{other} has {address}: use --replace, or another --port")));
        }
        let old_zone = || Some(topology.ranges.node(replaces?)?.zone.clone());
        let zone = self.zone.clone().or_else(old_zone).unwrap_or_default();
        // The map decides which names are valid.
        if let Some(any) = topology
            .members()
            .map(|it| it.node)
            .find(|it| topology.ranges.node(*it).is_some_and(|it| it.zone != zone))
        {
            topology
                .ranges
                .clone()
                .apply(&Change::SetZone { node: any, zone: zone.clone() })
                .map_err(usage)?;
        }
        Ok(Invitation { address, zone, replaces, certificate: None })
    }

    fn certificate(&self, host: &Host) -> Result<[String; 2], Failure> {
        let hosts = [&[host.to_string()], &self.cert_hosts[..]].concat();
        let issued = Issuer::load(&self.authority)?.node(&hosts, NODE_LIFETIME)?;
        Ok([issued.certificate_pem, issued.key_pem])
    }
}

fn read_authorities(file: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let text = read_text(File::open(file)?)?;
    CertificateDer::pem_slice_iter(text.as_bytes()).map(|it| it.map_err(io::Error::other)).collect()
}

/// Stores an invitation under a number that no node has had, and that no other one has reserved.
pub(super) async fn reserve_number(client: &Client, invitation: &str) -> Result<NodeId, Failure> {
    require_operator_records(client).await?;
    let mut map = client.internal().confirm_topology().await?.ranges;
    for node in (0..=u16::MAX).map(NodeId) {
        if map.node(node).is_some() {
            continue;
        }
        let key = Bytes::from(Invitation::key_of(node));
        let commit = Commit::new().expect(&key, Expected::Absent);
        // A full cluster needs another node most.
        match client.internal().making_room().commit(commit.put(&key, invitation)).await {
            Err(ClientError::ConditionFailed { .. }) => continue,
            other => other?,
        };
        // A node that has just joined has given up its reservation.
        map = client.internal().confirm_topology().await?.ranges;
        if map.node(node).is_none() {
            return Ok(node);
        }
    }
    Err(failed("all numbers of nodes are used"))
}

pub(crate) async fn revoke(client: &Client, node: NodeId, output: Output) -> Result<(), Failure> {
    if client.get(Invitation::key_of(node)).await?.is_none_or(|it| it.value.is_empty()) {
        return Err(failed(format!("{node} has no unused token")));
    }
    // The number stays reserved, because the token may have been redeemed.
    client.internal().making_room().put(Invitation::key_of(node), "").await?;
    output.result(format_args!("the token of {node} is revoked"), &json!({ "node": node }))
}
