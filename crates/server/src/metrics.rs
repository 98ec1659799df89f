//! The metrics of a node, in the text format of Prometheus.
//!
//! Names use base units. A released name that does not stays beside its successor, with a help text
//! that begins with "Deprecated". A test compares all names with `docs/reference/metrics.md`.

use std::{collections::BTreeMap, fmt, time::SystemTime};

use palisade_client::{ChangeFeedInfo, ChangeFeedState};
use palisade_tls::IdentityStatus;
use palisade_wire::{
    Admission, Durations, Duty, NodeVersions, PeerAddress, PeerStatus, Role, ShardStatus,
    StorageStatus,
};
use prometheus_client::{
    collector::Collector,
    encoding::{
        DescriptorEncoder, EncodeLabelSet,
        text::{encode, encode_registry},
    },
    metrics::{MetricType, exemplar::Exemplar},
    registry::Registry,
};

use crate::{
    BackupRecord, access::clients::ClientsReport, duty_reports::Progress, net::refusals::Cause,
    process_metrics::ProcessMetrics,
};

/// What a shard reports for one scrape.
#[derive(Debug)]
pub(crate) struct ShardReport {
    pub(crate) status: ShardStatus,
    pub(crate) versions: NodeVersions,
    pub(crate) is_draining: bool,
    pub(crate) clients: ClientsReport,
    /// Of the whole node. `None` without TLS.
    pub(crate) certificate: Option<IdentityStatus>,
    /// Of the whole node, at its first shard.
    pub(crate) progress: Progress,
    pub(crate) failed_connections: Vec<(Cause, u64)>,
    /// Bytes that wait to be sent to each peer.
    pub(crate) peer_queued_bytes: BTreeMap<PeerAddress, usize>,
}

impl ShardReport {
    /// Returns why the shard does not serve all of its ranges, or `None` if it does.
    pub(crate) fn not_ready(&self) -> Option<String> {
        let at = self.status.at;
        if self.is_draining {
            return Some(format!("{at} shuts down"));
        }
        if self.status.admission != Admission::Admitted {
            return Some(format!("{at} is not admitted: {:?}", self.status.admission));
        }
        let waiting = self.status.ranges.iter();
        let waiting = waiting.filter(|range| !range.ready && range.role != Role::Removed);
        let ranges = Some(waiting.count()).filter(|ranges| *ranges > 0);
        let ranges =
            ranges.map(|it| format!("{at}: {it} ranges have no leader, or no whole chain"));
        let clock = self.status.clock_problem();
        let clock = clock.map(|problem| format!("{at} does not trust its clock: {problem}"));
        ranges.into_iter().chain(clock).reduce(|ranges, clock| format!("{ranges}; {clock}"))
    }
}

type Labels = Vec<(&'static str, String)>;

/// The name of a metric, its help text, and its value.
type StorageMetric = (&'static str, &'static str, fn(&StorageStatus) -> u64);

const STORAGE_GAUGES: &[StorageMetric] = &[
    ("data_bytes", "Bytes of all keys and their newest values", |it| it.data_bytes),
    ("tables", "Tables, obsolete ones included", |it| it.tables),
    ("table_bytes", "Disk space that tables take", |it| it.table_bytes),
    ("table_limit_bytes", "Disk space that tables can take", |it| it.table_limit_bytes),
    ("table_runs", "Most sorted runs of a range", |it| it.runs),
    ("table_debt_bytes", "Bytes that will be written to tables", |it| it.debt_bytes),
    ("history_bytes", "Disk space that earlier versions need", |it| it.history_bytes),
    ("row_memory_bytes", "Memory that rows, entries and caches take", |it| it.memory_bytes),
    ("index_memory_bytes", "Memory that the indexes of tables take", |it| it.index_bytes),
    ("block_cache_bytes", "Memory that cached blocks take", |it| it.block_cache_bytes),
    ("row_memory_limit_bytes", "Memory above which rows are evicted", |it| it.memory_limit_bytes),
    ("damaged_ranges", "Replicas with unreadable rows", |it| it.damaged_ranges.len() as u64),
];

const STORAGE_COUNTERS: &[StorageMetric] = &[
    ("flushed_bytes", "Bytes of changed rows that have gone to tables", |it| it.flushed_bytes),
    ("table_written_bytes", "Bytes written to tables", |it| it.table_written_bytes),
    ("table_reads", "Parts of tables that were read", |it| it.table_reads),
    ("block_cache_hits", "Blocks that were found in the cache", |it| it.block_cache_hits),
    ("reads", "Reads that replicas have accepted", |it| it.reads),
    ("cold_reads", "Reads that waited for tables", |it| it.cold_reads),
    ("shortened_histories", "Losses of versions within the retention", |it| it.shortened_histories),
    ("scrubbed_tables", "Tables compared with their checksums", |it| it.scrubbed_tables),
    ("damaged_tables", "Damaged tables that were found", |it| it.damaged_tables),
];

/// Reports of all shards, encoded at once.
#[derive(Debug)]
struct Scrape {
    shards: Vec<ShardReport>,
    process: ProcessMetrics,
}

/// Returns the metrics of a node.
pub(crate) fn text(shards: Vec<ShardReport>, others: &Registry) -> Result<String, fmt::Error> {
    let (mut registry, process) = (Registry::default(), ProcessMetrics::read());
    let scrape = Scrape { shards, process };
    registry.sub_registry_with_prefix("palisade").register_collector(Box::new(scrape));
    registry.sub_registry_with_prefix("process").register_collector(Box::new(process));
    let mut out = String::new();
    encode_registry(&mut out, others)?;
    encode(&mut out, &registry)?;
    Ok(out)
}

impl Scrape {
    fn gauge(
        &self,
        out: &mut DescriptorEncoder<'_>,
        (name, help): (&str, &str),
        value_of: impl Fn(&ShardReport) -> u64,
    ) -> fmt::Result {
        let values = self.shards.iter().map(|shard| (shard_labels(shard), value_of(shard)));
        values_of(out, (name, help), MetricType::Gauge, values)
    }

    fn counter(
        &self,
        out: &mut DescriptorEncoder<'_>,
        (name, help): (&str, &str),
        value_of: impl Fn(&ShardReport) -> u64,
    ) -> fmt::Result {
        let values = self.shards.iter().map(|shard| (shard_labels(shard), value_of(shard)));
        values_of(out, (name, help), MetricType::Counter, values)
    }

    fn duration(
        &self,
        out: &mut DescriptorEncoder<'_>,
        (stem, help): (&str, &str),
        us_of: impl Fn(&ShardReport) -> u64,
    ) -> fmt::Result {
        let values_us = self.shards.iter().map(|shard| (shard_labels(shard), us_of(shard)));
        durations(out, (stem, help), values_us.collect())
    }

    /// Returns a value of each link to a peer that has one.
    fn of_peers(
        &self,
        value_of: impl Fn(&ShardReport, &PeerStatus) -> Option<u64>,
    ) -> Vec<(Labels, u64)> {
        let value_of = &value_of;
        let values = self.shards.iter().flat_map(|shard| {
            shard.status.peers.iter().filter_map(move |peer| {
                let value = value_of(shard, peer)?;
                Some((labels(shard, "peer", peer.at.node.to_string()), value))
            })
        });
        values.collect()
    }

    fn peer_gauge(
        &self,
        out: &mut DescriptorEncoder<'_>,
        (name, help): (&str, &str),
        value_of: impl Fn(&ShardReport, &PeerStatus) -> Option<u64>,
    ) -> fmt::Result {
        values_of(out, (name, help), MetricType::Gauge, self.of_peers(value_of))
    }

    fn encode_log(&self, out: &mut DescriptorEncoder<'_>) -> fmt::Result {
        self.counter(out, ("log_written_bytes", "Bytes appended to the log"), |shard| {
            shard.status.log_bytes
        })?;
        self.counter(out, ("log_records", "Records appended to the log"), |shard| {
            shard.status.log_entries
        })?;
        self.gauge(out, ("log_left_bytes", "Bytes that clients may still write"), |shard| {
            shard.status.log_left_bytes
        })?;
        self.gauge(out, ("state_bytes", "Log that a rewrite of what it must hold takes"), |shard| {
            shard.status.state_bytes
        })
    }

    fn encode_tables(&self, out: &mut DescriptorEncoder<'_>) -> fmt::Result {
        for (name, help, value_of) in STORAGE_GAUGES {
            self.gauge(out, (name, help), |shard| value_of(&shard.status.storage))?;
        }
        for (name, help, value_of) in STORAGE_COUNTERS {
            self.counter(out, (name, help), |shard| value_of(&shard.status.storage))?;
        }
        self.counter(out, ("compared_states", "Replicas compared with others"), |shard| {
            shard.status.compared_states
        })?;
        let history = ("history", "How far earlier versions reach back");
        self.duration(out, history, |shard| shard.status.storage.history_us)?;
        let longest = ("longest_storage_turn", "Longest turn that wrote to tables");
        self.duration(out, longest, |shard| shard.status.storage.longest_turn_us)?;
        let turns =
            self.shards.iter().map(|shard| (shard_labels(shard), &shard.status.storage.turns));
        histogram(out, ("storage_turn_seconds", "Turns that wrote to tables"), turns)
    }

    fn encode_requests(&self, out: &mut DescriptorEncoder<'_>) -> fmt::Result {
        self.counter(out, ("requests", "Requests received from clients"), |shard| {
            shard.status.requests
        })?;
        let rejections = self.shards.iter().flat_map(|shard| {
            let counts = shard.status.rejections.iter();
            counts.map(move |(reason, count)| (labels(shard, "reason", reason.clone()), *count))
        });
        let name = ("rejections", "Requests rejected");
        values_of(out, name, MetricType::Counter, rejections)?;
        let stages = self.shards.iter().flat_map(|shard| {
            let stages = shard.status.stages.iter();
            stages.map(|(stage, taken)| (labels(shard, "stage", stage.name().to_owned()), taken))
        });
        histogram(out, ("stage_seconds", "Time that requests spend in a stage"), stages)
    }

    fn encode_replication(&self, out: &mut DescriptorEncoder<'_>) -> fmt::Result {
        self.gauge(out, ("cluster_version", "Cluster version that the shard uses"), |shard| {
            shard.versions.cluster.0.into()
        })?;
        self.gauge(out, ("program_version", "Newest version that the program knows"), |shard| {
            shard.versions.program.0.into()
        })?;
        self.counter(
            out,
            ("applied_entries", "Applied entries. A batch counts once for each commit"),
            |shard| shard.status.applied_entries,
        )?;
        self.gauge(
            out,
            ("unapplied_entries", "Committed entries that are not applied"),
            |shard| shard.status.unapplied_entries,
        )?;
        self.gauge(out, ("uncommitted_entries", "Entries that are not committed"), |shard| {
            let ranges = shard.status.ranges.iter();
            ranges.map(|range| range.last_index.saturating_sub(range.commit_index)).sum()
        })?;
        self.gauge(out, ("ranges", "Replicas on the shard"), |shard| {
            shard.status.ranges.len() as u64
        })?;
        self.gauge(
            out,
            ("ranges_led", "Ranges that the shard leads, or is the head of"),
            |shard| {
                let leads = |role| matches!(role, Role::Leader | Role::Head | Role::Single);
                shard.status.ranges.iter().filter(|range| leads(range.role)).count() as u64
            },
        )?;
        self.gauge(
            out,
            ("ranges_not_ready", "Ranges without a leader or a whole chain"),
            |shard| shard.status.ranges.iter().filter(|range| !range.ready).count() as u64,
        )?;
        let oldest = ("oldest_commit", "Age of the oldest commit that is not applied");
        self.duration(out, oldest, |shard| shard.status.oldest_commit_us)?;
        let outcomes = self.shards.iter().flat_map(|shard| {
            let ShardStatus { transactions_committed, transactions_aborted, .. } = shard.status;
            let of = |outcome: &str, count| (labels(shard, "outcome", outcome.to_owned()), count);
            [of("committed", transactions_committed), of("aborted", transactions_aborted)]
        });
        let name = ("transactions", "Transactions over several ranges, at their coordinators");
        values_of(out, name, MetricType::Counter, outcomes)?;
        let prepared = ("prepared_transactions", "Transactions without a decision");
        self.gauge(out, prepared, |shard| shard.status.prepared_transactions)?;
        let oldest = ("oldest_prepared", "Age of the oldest transaction without a decision");
        self.duration(out, oldest, |shard| shard.status.oldest_prepared_us)?;
        let queued = ("peer_queued_bytes", "Bytes that wait to be sent");
        self.peer_gauge(out, queued, |shard, peer| {
            Some(*shard.peer_queued_bytes.get(&peer.at)? as u64)
        })?;
        let silent = ("peer_silent", "Age of the latest heartbeat with an echo");
        durations(out, silent, self.of_peers(|_, peer| peer.silent_us))?;
        let entries = ("peer_lag_entries", "Most entries of a range that a follower lacks");
        self.peer_gauge(out, entries, |_, peer| Some(peer.lag_entries))?;
        let bytes = ("peer_lag_bytes", "Payload of the entries that a follower lacks");
        self.peer_gauge(out, bytes, |_, peer| Some(peer.lag_bytes))
    }

    fn encode_node(&self, out: &mut DescriptorEncoder<'_>) -> fmt::Result {
        self.gauge(out, ("ready", "1 while the shard serves all of its ranges"), |shard| {
            shard.not_ready().is_none().into()
        })?;
        self.gauge(out, ("connections", "Connections of clients"), |shard| {
            shard.clients.connections as u64
        })?;
        let failed = self.shards.iter().flat_map(|shard| {
            shard.failed_connections.iter().map(move |&((port, reason), count)| {
                let mut labels = labels(shard, "port", port.to_owned());
                labels.push(("reason", reason.to_owned()));
                (labels, count)
            })
        });
        let name = ("failed_connections", "Connections that were refused, ended or not opened");
        values_of(out, name, MetricType::Counter, failed)?;
        self.gauge(out, ("client_queued_bytes", "Answers that clients have not read"), |shard| {
            shard.clients.queued_bytes as u64
        })?;
        self.duration(out, ("clock_bound", "Error bound of the clock"), |shard| {
            shard.status.clock_bound_us
        })?;
        self.gauge(out, ("clock_trusted", "1 while the clock lets the shard serve"), |shard| {
            shard.status.clock_problem().is_none().into()
        })?;
        self.counter(
            out,
            ("clock_contradictions", "Times that peers' clocks disagreed"),
            |shard| shard.status.clock.as_ref().map_or(0, |clock| clock.state.contradictions),
        )?;
        self.counter(out, ("clock_rejections", "Messages from clocks too far ahead"), |shard| {
            shard.status.clock_rejections
        })?;
        self.counter(out, ("invalid_messages", "Messages that no correct peer sends"), |shard| {
            shard.status.invalid_messages
        })?;
        self.counter(out, ("messages_sent", "Messages to other nodes"), |shard| {
            shard.status.messages_sent
        })
    }

    fn encode_access(&self, out: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let logins = self.shards.iter().flat_map(|shard| {
            let counts = shard.clients.logins.iter();
            counts.map(|(method, count)| (labels(shard, "method", (*method).to_owned()), *count))
        });
        values_of(out, ("logins", "Logins of clients"), MetricType::Counter, logins)?;
        let known = ("users_known", "1 while the shard knows the current users");
        self.gauge(out, known, |shard| shard.clients.are_users_known.into())?;
        let limited = ("limited_requests", "Requests beyond a limit on bytes in flight");
        self.counter(out, limited, |shard| shard.clients.limited_requests)?;
        let audit = self.shards.iter().take(1).flat_map(|shard| &shard.clients.audit);
        let class = |name: &str| vec![("class", name.to_owned())];
        let events = audit.clone().map(|counts| (class(counts.class), counts.events));
        values_of(out, ("audit_events", "Events for the audit log"), MetricType::Counter, events)?;
        let lost = audit.map(|counts| (class(counts.class), counts.lost));
        let name = ("audit_lost_events", "Events that the audit log lacks");
        values_of(out, name, MetricType::Counter, lost)
    }

    fn encode_duties(&self, out: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let lapsed = self.shards.iter().flat_map(|shard| {
            Duty::ALL.map(Duty::name).map(|duty| {
                let has_lapsed = shard.status.lapses.iter().any(|lapse| lapse.duty == duty);
                (labels(shard, "duty", duty.to_owned()), has_lapsed.into())
            })
        });
        let name = ("duty_lapsed", "1 while a duty makes the cluster unhealthy");
        values_of(out, name, MetricType::Gauge, lapsed)?;
        let progress = self.shards.first().map(|shard| &shard.progress);
        let lag = progress.map(|it| (Labels::new(), it.expiry_lag.as_secs()));
        let name = ("expiry_lag_seconds", "How far the deletes of expired keys are behind");
        values_of(out, name, MetricType::Gauge, lag)?;
        let mut of_backups = |name, value_of: fn(&BackupRecord) -> u64| {
            let backups = progress.iter().flat_map(|progress| &progress.backups);
            let values = backups.map(|it| (vec![("feed", it.feed.clone())], value_of(it)));
            values_of(out, name, MetricType::Gauge, values)
        };
        of_backups(("backup_age_seconds", "Age of the last good backup"), BackupRecord::age_s)?;
        of_backups(("backup_interval_seconds", "Time between two backups"), |it| it.interval_s)?;
        let mut of_feeds = |name, value_of: fn(&ChangeFeedInfo) -> u64| {
            let feeds = progress.iter().flat_map(|progress| &progress.feeds);
            let values = feeds.map(|feed| (vec![("feed", feed.name.clone())], value_of(feed)));
            values_of(out, name, MetricType::Gauge, values)
        };
        of_feeds(("change_feed_lag_seconds", "Age of the position"), |feed| feed.lag.as_secs())?;
        of_feeds(("change_feed_active", "1 while the feed can be read"), |feed| {
            (feed.state == ChangeFeedState::Active).into()
        })
    }

    fn encode_certificate(&self, out: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let status = self.shards.first().and_then(|shard| shard.certificate);
        let mut encode = |name, kind, value_of: fn(IdentityStatus) -> u64| {
            values_of(out, name, kind, status.map(|status| (Labels::new(), value_of(status))))
        };
        let expiry = ("certificate_expiry_timestamp_seconds", "Expiry of the node's chain");
        encode(expiry, MetricType::Gauge, |status| {
            status.expires_at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs()
        })?;
        let reloads = ("certificate_reloads", "Replacements of TLS files that took effect");
        encode(reloads, MetricType::Counter, |status| status.generation)?;
        let failures = ("certificate_reload_failures", "Refused replacements of TLS files");
        encode(failures, MetricType::Counter, |status| status.failed_reloads)?;
        let failing = ("certificate_reload_failing", "1 while the TLS files are unusable");
        encode(failing, MetricType::Gauge, |status| status.is_reload_failing.into())
    }

    fn encode_process(&self, out: &mut DescriptorEncoder<'_>) -> fmt::Result {
        // Gauges, because parsers of the older text format refuse the type `info`.
        let build = [(vec![("version", env!("CARGO_PKG_VERSION").to_owned())], 1)];
        values_of(out, ("build_info", "Version of the program"), MetricType::Gauge, build)?;
        let node = self.shards.first().map(|ShardReport { status, .. }| {
            let (node, executor) = (status.at.node.to_string(), status.executor.name.clone());
            (vec![("node", node), ("executor", executor)], 1)
        });
        values_of(out, ("node_info", "Number and executor of the node"), MetricType::Gauge, node)?;
        let help = "Deprecated: use process_resident_memory_bytes";
        out.encode_descriptor("resident_memory_bytes", help, None, MetricType::Gauge)?
            .encode_gauge(&self.process.resident_bytes)?;
        let help = "Deprecated: use process_cpu_seconds_total";
        out.encode_descriptor("cpu_seconds", help, None, MetricType::Counter)?
            .encode_counter(&self.process.cpu_seconds, None::<&Exemplar<Labels, f64>>)
    }
}

impl Collector for Scrape {
    fn encode(&self, mut out: DescriptorEncoder<'_>) -> fmt::Result {
        self.encode_requests(&mut out)?;
        self.encode_log(&mut out)?;
        self.encode_tables(&mut out)?;
        self.encode_replication(&mut out)?;
        self.encode_node(&mut out)?;
        self.encode_access(&mut out)?;
        self.encode_duties(&mut out)?;
        self.encode_certificate(&mut out)?;
        self.encode_process(&mut out)
    }
}

fn shard_labels(shard: &ShardReport) -> Labels {
    vec![("shard", shard.status.at.shard.0.to_string())]
}

fn labels(shard: &ShardReport, name: &'static str, value: String) -> Labels {
    vec![("shard", shard.status.at.shard.0.to_string()), (name, value)]
}

fn values_of(
    out: &mut DescriptorEncoder<'_>,
    (name, help): (&str, &str),
    kind: MetricType,
    values: impl IntoIterator<Item = (Labels, u64)>,
) -> fmt::Result {
    let is_counter = matches!(kind, MetricType::Counter);
    let mut metric = out.encode_descriptor(name, help, None, kind)?;
    for (labels, value) in values {
        let mut of_labels = metric.encode_family(&labels)?;
        if is_counter {
            of_labels.encode_counter(&value, None::<&Exemplar<Labels, f64>>)?;
        } else {
            of_labels.encode_gauge(&i64::try_from(value).unwrap_or(i64::MAX))?;
        }
    }
    Ok(())
}

/// Encodes the gauge `STEM_seconds`, and the deprecated `STEM_microseconds`.
fn durations(
    out: &mut DescriptorEncoder<'_>,
    (stem, help): (&str, &str),
    values_us: Vec<(Labels, u64)>,
) -> fmt::Result {
    let name = format!("{stem}_seconds");
    let mut metric = out.encode_descriptor(&name, help, None, MetricType::Gauge)?;
    for (labels, us) in &values_us {
        metric.encode_family(labels)?.encode_gauge(&(*us as f64 / 1_000_000.0))?;
    }
    let help = format!("Deprecated: use palisade_{name}");
    values_of(out, (&format!("{stem}_microseconds"), &help), MetricType::Gauge, values_us)
}

fn histogram<'a, L: EncodeLabelSet>(
    out: &mut DescriptorEncoder<'_>,
    (name, help): (&str, &str),
    values: impl Iterator<Item = (L, &'a Durations)>,
) -> fmt::Result {
    let mut metric = out.encode_descriptor(name, help, None, MetricType::Histogram)?;
    for (labels, durations) in values {
        let (last, others) = durations.counts.split_last().expect("there are buckets");
        let upper = (0_i32..).map(|bucket| 2_f64.powi(bucket) / 1_000_000.0);
        let buckets = upper.zip(others.iter().copied()).chain([(f64::INFINITY, *last)]);
        let (sum, count) = (durations.sum_us as f64 / 1_000_000.0, durations.count());
        metric.encode_family(&labels)?.encode_histogram::<Labels>(
            sum,
            count,
            &buckets.collect::<Vec<_>>(),
            None,
        )?;
    }
    Ok(())
}
