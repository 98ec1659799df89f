//! The files of a node that joins, and its start.

use std::{
    fs, io,
    path::{self, Path, PathBuf},
    process, thread,
};

use clap::{Args, value_parser};
use palisade_client::TlsOptions;
use palisade_map::{Host, MAX_SHARDS};
use palisade_server::{Config, ConfigFile, Invitation, Welcome};
use palisade_sql::MemoryMeter;
use palisade_wire::ClusterSecret;
use signal_hook::{consts::SIGTERM, low_level::raise};

use super::{
    admission::{Admission, connect, connect_with_files},
    invite::reserve_number,
    settings::{members_at, relocate, to_text},
    token::Token,
};
use crate::{
    Failure, block_on,
    decoding::read_text,
    failed,
    new_files::{NewFile, create_all, create_dir, refuse_existing},
    output::{Output, json_line},
    start, usage,
};

const CONFIG_FILE: &str = "node.toml";
const ADMISSION_FILE: &str = "join.json";

/// The configuration gets its name once all files are complete.
const DRAFT_FILE: &str = "node.toml.partial";

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// HOST:PORT of nodes, comma-separated, or the URL of a node's web page
    #[arg(required_unless_present = "like")]
    cluster: Option<String>,
    /// The token from `palisade node token`, or - for standard input
    #[arg(required_unless_present = "like")]
    token: Option<String>,
    /// Use the settings, the secret and the certificate of this config file, instead of a token.
    /// A node with the same host and ports is replaced
    #[arg(long, value_name = "FILE", requires = "host", conflicts_with = "cluster")]
    like: Option<PathBuf>,
    /// With --like, the host name or IP address of the new node
    #[arg(long, requires = "like", conflicts_with = "cluster")]
    host: Option<Host>,
    /// Directory for node.toml and the keys. If it has them, the node starts with them
    #[arg(long, value_name = "DIR", default_value = ".")]
    out: PathBuf,
    /// Data directory [default: data-N beside node.toml]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Interface on which the node listens, such as 0.0.0.0 [default: like the other nodes]
    #[arg(long, value_name = "HOST")]
    listen: Option<Host>,
    /// Shards of the node [default: like the other nodes]
    #[arg(long, value_parser = value_parser!(u16).range(1..=i64::from(MAX_SHARDS)))]
    shards: Option<u16>,
    /// File with the key that encrypts its data. Needed if the other nodes have one
    #[arg(long, value_name = "FILE")]
    encryption_key_file: Option<PathBuf>,
    /// Stop once the node has joined, so that a service can run it with `palisade start`
    #[arg(long)]
    then_stop: bool,
    #[command(flatten)]
    output: Output,
}

pub(crate) fn run(arguments: &Arguments, meter: MemoryMeter) -> Result<(), Failure> {
    let (file, token) = (arguments.out.join(CONFIG_FILE), arguments.read_token()?);
    if !file.exists() {
        let files = match (&token, &arguments.cluster, &arguments.like, &arguments.host) {
            (Some(token), Some(cluster), ..) => {
                block_on(arguments.files_of(token.redeem(cluster)?))?
            }
            (.., Some(template), Some(host)) => block_on(arguments.files_like(template, host))?,
            _ => unreachable!("clap requires one of the pairs"),
        };
        arguments.write(&files)?;
    }
    let config = ConfigFile::read(&file).map_err(usage)?.config;
    if token.is_some_and(|it| it.node != config.node) {
        let (file, node) = (file.display(), config.node);
        return Err(usage(format!(
            "{file} belongs to {node}: choose another directory with --out"
        )));
    }
    arguments.start(file, config, meter)
}

impl Arguments {
    fn read_token(&self) -> Result<Option<Token>, Failure> {
        let text = match self.token.as_deref() {
            None => return Ok(None),
            Some("-") => &read_text(io::stdin()).map_err(usage)?,
            Some(text) => text,
        };
        text.parse().map(Some)
    }

    async fn files_of(&self, welcome: Welcome) -> Result<Vec<NewFile>, Failure> {
        let Invitation { address, zone, replaces, certificate } = welcome.invitation;
        let mut config: Config = toml::from_str(&welcome.config)
            .map_err(|error| failed(format!("use the release that the cluster runs: {error}")))?;
        if config.encryption_key_file.is_some() && self.encryption_key_file.is_none() {
            return Err(usage("the nodes encrypt their data: use --encryption-key-file"));
        }
        let (mut files, path) = (Vec::new(), |name: &PathBuf| self.out.join(name));
        if let Some(secret) = &welcome.secret {
            files.push(NewFile::with_key(
                path(config.secret_file.insert("cluster.secret".into())),
                secret,
            ));
        }
        if let Some((tls, authorities)) = config.tls.as_mut().zip(welcome.authorities.clone()) {
            let [certificate, key] = certificate
                .ok_or_else(|| usage("the nodes have TLS: make the token with --ca-file"))?;
            [tls.ca_file, tls.cert_file, tls.key_file] =
                ["ca.crt", "node.crt", "node.key"].map(Into::into);
            files.push(NewFile::public(path(&tls.ca_file), authorities));
            files.push(NewFile::public(path(&tls.cert_file), certificate));
            files.push(NewFile::private(path(&tls.key_file), key));
        }
        // The directory of the member's log may not exist here.
        config.audit.file = None;
        let secret: Option<ClusterSecret> =
            welcome.secret.map(|it| it.parse()).transpose().map_err(failed)?;
        let client =
            connect(&config, secret.as_ref(), welcome.authorities.map(TlsOptions::ca_pem)).await?;
        let topology = client.internal().confirm_topology().await?;
        relocate(&mut config, welcome.node, &address, self.listen.as_ref(), &topology);
        files.splice(
            ..0,
            self.own_files(config, &Admission { zone, replaces: Vec::from_iter(replaces) })?,
        );
        Ok(files)
    }

    async fn files_like(&self, template: &Path, host: &Host) -> Result<Vec<NewFile>, Failure> {
        let mut config = ConfigFile::read(template).map_err(usage)?.config;
        let (client, address) =
            (connect_with_files(&config).await?, host.with_port(config.own().client_port));
        let node = reserve_number(&client, "reserved").await?;
        let topology = client.internal().confirm_topology().await?;
        let replaces = members_at(&topology, &address);
        let zone =
            replaces.first().and_then(|it| topology.ranges.node(*it)).map(|it| it.zone.clone());
        relocate(&mut config, node, &address, self.listen.as_ref(), &topology);
        self.own_files(config, &Admission { zone: zone.unwrap_or_default(), replaces })
    }

    /// The admission comes first, and so marks the files of an interrupted try.
    fn own_files(
        &self,
        mut config: Config,
        admission: &Admission,
    ) -> Result<Vec<NewFile>, Failure> {
        let absolute =
            |it: &Option<PathBuf>| it.as_ref().map(path::absolute).transpose().map_err(usage);
        config.data_dir = absolute(&self.data_dir)?.unwrap_or_default();
        config.encryption_key_file =
            absolute(&self.encryption_key_file)?.or(config.encryption_key_file);
        config.shards = self.shards.unwrap_or(config.shards);
        Ok(vec![
            NewFile::public(self.out.join(ADMISSION_FILE), json_line(admission)),
            NewFile::public(self.out.join(DRAFT_FILE), to_text(&config)?),
        ])
    }

    fn write(&self, files: &[NewFile]) -> Result<(), Failure> {
        if files[0].exists() {
            files.iter().rev().for_each(|it| _ = fs::remove_file(&it.path));
        }
        refuse_existing(files, "Choose another directory with --out")?;
        create_dir(&self.out)?;
        create_all(files)?;
        fs::rename(self.out.join(DRAFT_FILE), self.out.join(CONFIG_FILE))
            .and_then(|()| fs::File::open(&self.out)?.sync_all())
            .map_err(|error| failed(format!("cannot create {CONFIG_FILE}: {error}")))
    }

    fn start(&self, file: PathBuf, config: Config, meter: MemoryMeter) -> Result<(), Failure> {
        let (pending, &Self { then_stop, output, .. }) = (self.out.join(ADMISSION_FILE), self);
        let admission = Admission::read(&pending)
            .map_err(|error| failed(format!("{}: {error}", pending.display())))?;
        let complete = move || {
            if let Some(admission) = admission {
                if let Err(failure) = block_on(admission.complete(&config, output)) {
                    process::exit(failure.report().into());
                }
                // Otherwise the next start repeats the changes.
                _ = fs::remove_file(pending);
            }
            if then_stop {
                raise(SIGTERM).expect("a process may signal itself");
            }
        };
        let arguments =
            start::Arguments { config: file, stop_with_parent: false, json: output.json };
        start::serve(&arguments, meter, || drop(thread::spawn(complete)))
    }
}
