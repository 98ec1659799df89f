//! `palisade doctor`: checks what on this machine would make a node slow or unsafe.

mod finding;
mod tls;

use std::{
    fs::{self, OpenOptions},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use clap::Args;
use comfy_table::{ContentArrangement, Table, presets::UTF8_FULL_CONDENSED};
use palisade_clock::Estimate;
use palisade_control::ClockVerdict;
use palisade_server::{ClockConfig, Config, ConfigFile, ExecutorConfig, ExecutorKind};
use palisade_wire::ShardStatus;
use rustix::{
    fs::{OFlags, statfs},
    process::{Resource, getrlimit},
    system::uname,
};

use self::finding::{Finding, Verdict};
use crate::{
    Failure,
    cluster::survey::{Survey, check_health},
    connection::Connection,
    credentials::Credentials,
    output::print_line,
    usage,
};

/// The oldest version of Linux that is supported.
const LEAST_LINUX: (u32, u32) = (5, 14);

/// Free space that a data directory should have, in bytes.
const ROOM_BYTES: u64 = 4 << 30;

/// Lowest limit on open files that covers connections, peers and log segments.
const LEAST_FILES: u64 = 8192;

/// A sync that takes longer makes every commit slow. In microseconds.
const SLOW_SYNC_US: u64 = 2_000;

/// The file that names the hardware behind the clocks.
const CLOCKSOURCE: &str = "/sys/devices/system/clocksource/clocksource0/current_clocksource";

/// Width of the printed table, in characters.
const TABLE_COLUMNS: u16 = 160;

#[derive(Debug, Args)]
#[command(mut_group("credentials", |group| group.requires("connect")))]
pub(crate) struct Arguments {
    /// Config file of a node: also check its certificates and key files
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Data directory of a node; it must exist [default: as in --config, or .]
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// Number of shards of the node [default: as in --config, or the number of cores]
    #[arg(long)]
    shards: Option<u16>,
    /// Also check a running cluster, its storage and certificates: its addresses, comma-separated
    #[arg(long, value_name = "ADDRESS")]
    connect: Vec<String>,
    #[command(flatten)]
    credentials: Credentials,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    let file = arguments.config.as_deref().map(ConfigFile::read).transpose().map_err(usage)?;
    let config = file.map(|file| file.config);
    let mut findings = examine_machine(arguments, config.as_ref())?;
    findings.extend(config.iter().flat_map(tls::of_config));
    let bad = findings.iter().filter(|finding| finding.verdict == Verdict::Unsafe);
    let bad: Vec<_> = bad.map(|finding| finding.check).collect();
    let mut problems = Vec::new();
    if !arguments.connect.is_empty() {
        problems = examine(arguments, &mut findings).await?;
    }
    if arguments.json {
        let json = serde_json::to_string_pretty(&findings).expect("findings always encode");
        print_line(format_args!("{json}"))?;
    } else {
        let mut table = Table::new();
        table.load_style(UTF8_FULL_CONDENSED);
        table.set_content_arrangement(ContentArrangement::Dynamic).set_width(TABLE_COLUMNS);
        table.set_header(["check", "", "found", "what to do"]);
        for Finding { check, verdict, found, advice } in &findings {
            let verdict = format!("{verdict:?}").to_lowercase();
            table.add_row([*check, &verdict, found, advice]);
        }
        print_line(format_args!("{table}"))?;
    }
    let unfit = format!("a node should not run here: {}", bad.join(", "));
    match check_health(&problems) {
        health if bad.is_empty() => health,
        Err(Failure::Failed(unhealthy)) => Err(Failure::Failed(format!("{unfit}; {unhealthy}"))),
        _ => Err(Failure::Failed(unfit)),
    }
}

fn examine_machine(
    arguments: &Arguments,
    config: Option<&Config>,
) -> Result<Vec<Finding>, Failure> {
    // Before its first start, a node has no directory. The one above has the same disk.
    let configured = config.and_then(|it| it.data_dir.ancestors().find(|dir| dir.exists()));
    let dir = arguments.data_dir.as_deref().or(configured).unwrap_or(Path::new("."));
    if !dir.is_dir() {
        return Err(Failure::Usage(format!("{} is no directory", dir.display())));
    }
    let shards = arguments.shards.or(config.map(|config| config.shards));
    Ok(vec![
        kernel(),
        ring(shards),
        clock(),
        suspension(),
        cores(shards),
        files(),
        swap(),
        file_system(dir),
        room(dir),
        direct_writes(dir),
        syncs(dir),
        kernel_clock(),
    ])
}

/// Adds the findings about a running cluster, and returns its problems.
async fn examine(
    arguments: &Arguments,
    findings: &mut Vec<Finding>,
) -> Result<Vec<String>, Failure> {
    let connection = Connection::new(arguments.connect.clone(), arguments.credentials.clone());
    let survey = async { Survey::take(&connection.open().await?).await };
    let (topology, nodes, mut problems) = match survey.await {
        Ok(Survey { topology, nodes, problems }) => (Some(topology), nodes, problems),
        Err(Failure::Failed(problem)) => (None, Vec::new(), vec![problem]),
        Err(other) => return Err(other),
    };
    let is_healthy = problems.is_empty();
    let found = if is_healthy { "all nodes and ranges serve".into() } else { problems.join("; ") };
    let advice = "see `palisade status`, and the logs of the nodes";
    findings.push(Finding::new("cluster", found).unless(is_healthy, Verdict::Unsafe, advice));
    for shard in nodes.iter().flat_map(|node| &node.shards) {
        let finding = storage(shard);
        if finding.verdict == Verdict::Unsafe {
            problems.push(format!("{}: its disk has damaged tables", shard.at));
        }
        findings.push(finding);
    }
    findings.extend(nodes.iter().filter_map(|node| node.shards.first()).map(node_clock));
    findings.extend(topology.iter().flat_map(|it| tls::of_cluster(it, &arguments.credentials)));
    Ok(problems)
}

fn kernel() -> Finding {
    let release = uname().release().to_string_lossy().into_owned();
    let mut numbers = release.split(['.', '-']).map_while(|part| part.parse().ok());
    let version = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
    let holds = version >= LEAST_LINUX;
    Finding::new("kernel", format!("Linux {release}")).unless(
        holds,
        Verdict::Unsafe,
        "Palisade needs Linux 5.14 or later",
    )
}

fn ring(shards: Option<u16>) -> Finding {
    let limit = getrlimit(Resource::Memlock).current;
    let limit = limit.map_or("unlimited".to_owned(), |bytes| format!("{} KiB", bytes / 1024));
    // Each takes a thread. More shards than cores are a finding of their own.
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let shards = shards.unwrap_or(u16::MAX).clamp(1, cores.try_into().unwrap_or(u16::MAX));
    match ExecutorConfig::Auto.probe(shards) {
        Ok(choice) => {
            let found = format!("executor {choice}; {limit} may be locked");
            let advice = "a node runs on epoll; remove that cause for more throughput";
            let has_io_uring = choice.kind != ExecutorKind::Epoll;
            Finding::new("io_uring", found).unless(has_io_uring, Verdict::Slow, advice)
        }
        Err(error) => Finding {
            check: "io_uring",
            verdict: Verdict::Unsafe,
            found: format!("no executor starts: {error}"),
            advice: "allow epoll and timerfd, and check the limits of files and threads",
        },
    }
}

/// Checks the oscillator, which is all that the cluster's own time needs.
fn clock() -> Finding {
    let name = fs::read_to_string(CLOCKSOURCE).unwrap_or_else(|_| "unknown".to_owned());
    let found = format!("the source \"cluster\" needs no daemon; clocksource {}", name.trim());
    let advice = "this clocksource counts whole ticks: let the kernel use a precise one";
    Finding::new("clock", found).unless(!name.contains("jiffies"), Verdict::Unsafe, advice)
}

/// Shows what the source `kernel` would cost. That matters only to a cluster which uses it.
fn kernel_clock() -> Finding {
    let Estimate { bound_us, by } = ClockConfig::default().utc_clock().estimate();
    let ClockVerdict { found, advice } = ClockVerdict::of_bound(by, bound_us);
    let found = format!("only with the source \"kernel\", the default of older clusters: {found}");
    let finding = Finding::new("kernel clock", found);
    finding.unless(advice.is_none(), Verdict::Assumed, advice.unwrap_or_default())
}

fn node_clock(shard: &ShardStatus) -> Finding {
    let ClockVerdict { found, advice } = ClockVerdict::of(shard);
    let verdict = if shard.clock_problem().is_some() { Verdict::Unsafe } else { Verdict::Slow };
    let finding = Finding::new("node clock", format!("{}: {found}", shard.at.node));
    finding.unless(advice.is_none(), verdict, advice.unwrap_or_default())
}

/// Checks whether the machine can be suspended together with its clocks.
fn suspension() -> Finding {
    let cpu = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let mut flags = cpu.lines().filter(|line| line.starts_with("flags"));
    let is_virtual = flags
        .next()
        .is_some_and(|line| line.ends_with(" hypervisor") || line.contains(" hypervisor "));
    let found = if is_virtual { "a virtual machine" } else { "no hypervisor is seen" };
    let advice = "never go on from a suspended or saved state of this machine: its clocks were stopped \
                  with it, so leases look fresh and timestamps are old. Restart the node instead, or \
                  use clock.source = \"clockbound\", which notices";
    Finding::new("suspension", found).unless(!is_virtual, Verdict::Assumed, advice)
}

fn cores(shards: Option<u16>) -> Finding {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let shards = shards.map_or(cores, usize::from);
    Finding::new("cores", format!("{cores} for {shards} shards")).unless(
        shards <= cores,
        Verdict::Slow,
        "give a node no more shards than it has cores",
    )
}

fn files() -> Finding {
    let limit = getrlimit(Resource::Nofile).current;
    let found = limit.map_or("unlimited".to_owned(), |files| format!("{files} may be open"));
    let advice = "raise the limit of open files (ulimit -n): connections would be refused";
    Finding::new("open files", found).unless(
        limit.is_none_or(|limit| limit >= LEAST_FILES),
        Verdict::Slow,
        advice,
    )
}

fn swap() -> Finding {
    let text = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix("SwapTotal:"));
    let total = line.map_or("unknown", str::trim);
    let advice = "switch swap off: a page that has to be read back stalls every range of a core";
    Finding::new("swap", total).unless(total.starts_with("0 "), Verdict::Slow, advice)
}

fn file_system(dir: &Path) -> Finding {
    // The numbers are from the kernel's magic.h.
    let (name, durable) = match statfs(dir).map(|found| found.f_type) {
        Ok(0xEF53) => ("ext4".to_owned(), true),
        Ok(0x5846_5342) => ("xfs".to_owned(), true),
        Ok(0x9123_683E) => ("btrfs".to_owned(), true),
        Ok(0x0102_1994) => ("tmpfs, which forgets all at a restart".to_owned(), false),
        Ok(0x6969) => ("nfs, which promises too little".to_owned(), false),
        Ok(0x794C_7630) => ("overlayfs, as in a container: use a volume".to_owned(), true),
        Ok(other) => (format!("of type {other:#x}, which was not tried"), true),
        Err(error) => (format!("unknown: {error}"), true),
    };
    let tried = durable && (name == "ext4" || name == "xfs");
    Finding::new("file system", name)
        .unless(tried, Verdict::Slow, "use ext4 or xfs on a local disk")
        .unless(durable, Verdict::Unsafe, "use ext4 or xfs on a local disk")
}

fn room(dir: &Path) -> Finding {
    let found = statfs(dir).map(|it| it.f_bavail * u64::try_from(it.f_bsize).unwrap_or(0));
    let (bytes, found) = match found {
        Ok(bytes) => (bytes, format!("{} MiB are free", bytes >> 20)),
        Err(error) => (0, format!("unknown: {error}")),
    };
    let advice = "make room: each shard's log may grow to log.limit_bytes; writes are refused \
                  when it can't";
    Finding::new("room", found).unless(bytes >= ROOM_BYTES, Verdict::Slow, advice)
}

fn direct_writes(dir: &Path) -> Finding {
    let path = scratch(dir);
    let flags = OFlags::DIRECT.bits().cast_signed();
    let opened =
        OpenOptions::new().create(true).truncate(true).write(true).custom_flags(flags).open(&path);
    // Only the open matters, not the file.
    let _ = fs::remove_file(&path);
    let found = match &opened {
        Ok(_) => "possible".to_owned(),
        Err(error) => format!("not possible: {error}"),
    };
    let advice = "a direct log and the SSTables pass through the page cache, which takes more CPU";
    Finding::new("direct writes", found).unless(opened.is_ok(), Verdict::Slow, advice)
}

fn syncs(dir: &Path) -> Finding {
    match palisade_cluster::median_sync_us(dir) {
        Ok(us) => {
            let advice = "every commit waits for a sync on each replica: use a faster disk";
            Finding::new("sync of 4 KiB", format!("{us} µs (median)")).unless(
                us <= SLOW_SYNC_US,
                Verdict::Slow,
                advice,
            )
        }
        Err(error) => Finding::new("sync of 4 KiB", error.to_string()).unless(
            false,
            Verdict::Unsafe,
            "the directory must be writable, and its disk able to sync",
        ),
    }
}

fn storage(shard: &ShardStatus) -> Finding {
    let status = &shard.storage;
    let has_room = status.table_bytes <= status.table_limit_bytes / 8 * 7;
    let keeps_budget = status.memory_bytes / 5 * 4 <= status.memory_limit_bytes;
    let has_memory = status.hit_ratio().is_none_or(|ratio| ratio >= 0.5);
    let evicts_late = "raise memory_limit_bytes: changed rows and open snapshots take more";
    let is_damaged = "check the disk: it has damaged tables, which other nodes must replace";
    Finding::new("storage", format!("{}: {status}", shard.at))
        .unless(has_memory, Verdict::Slow, "raise memory_limit_bytes: most reads wait for the disk")
        .unless(keeps_budget, Verdict::Slow, evicts_late)
        .unless(
            has_room && status.shortened_histories == 0,
            Verdict::Slow,
            "raise log.data_limit_bytes, or make room on the disk",
        )
        .unless(status.damaged_tables == 0, Verdict::Unsafe, is_damaged)
}

fn scratch(dir: &Path) -> PathBuf {
    dir.join(format!(".palisade-doctor-{}", std::process::id()))
}
