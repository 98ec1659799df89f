use std::{fs, path::PathBuf};

use palisade_map::Shape;
use palisade_wal::{DataDir, NEWEST_FORMAT, Owner};
use palisade_wire::{ClusterVersion, Mode, NodeId};
use tempfile::TempDir;

use super::{
    file::ConfigFile,
    paths::Bases,
    settings::{Config, LogBackend, ModeConfig},
    tls::TlsMode,
};

const OWNER: Owner = Owner { cluster_id: 1, node: 0, shards: 2 };

/// A machine with the directories `etc` of the file, `cwd` and `home`.
struct Machine(TempDir);

impl Machine {
    fn new() -> Self {
        let machine = Self(tempfile::tempdir().unwrap());
        ["etc", "cwd"].iter().for_each(|name| fs::create_dir(machine.path(name)).unwrap());
        machine
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn create(&self, name: &str, owner: Owner) -> DataDir {
        DataDir::open(&self.path(name), owner, &[]).unwrap()
    }

    fn read(&self, text: &str) -> Result<ConfigFile, String> {
        let home = Some(self.path("home"));
        ConfigFile::parse(text, &Bases { file: self.path("etc"), working: self.path("cwd"), home })
    }

    fn config(&self, text: &str) -> Config {
        let file = self.read(text).unwrap();
        assert_eq!(file.warnings, [""; 0]);
        file.config
    }
}

#[test]
fn default_is_a_single_raft_node_that_finds_its_directory_again() {
    let machine = Machine::new();
    assert!(machine.read("# truncated").unwrap_err().contains("sets no key"));
    let new = machine.config("[[nodes]]");
    assert_eq!(new.data_dir, machine.path("etc/data-0"));
    assert_eq!(new.shape(None).bootstrap.only, Some(Mode::Raft));
    assert_ne!(new.cluster_id, machine.config("[[nodes]]").cluster_id);
    machine.create("etc/data-0", OWNER);
    let existing = machine.config("[[nodes]]");
    assert_eq!((existing.cluster_id, existing.shards), (1, 2));
}

#[test]
fn only_a_new_cluster_keeps_versions_longer_by_default() {
    let seconds = |text| {
        let config = Machine::new().config(text);
        [None, Some(config.shape_of_oldest_program())].map(|recorded| {
            let shape = config.shape(recorded.as_ref());
            (config.max_snapshot_age_us(&shape) / 1_000_000, config.history_us(&shape) / 1_000_000)
        })
    };
    assert_eq!(seconds("[[nodes]]"), [(3_600, 300), (60, 0)]);
    assert_eq!(seconds("max_snapshot_age_s = 60\nretention_s = 1"), [(60, 0); 2]);
    assert_eq!(seconds("max_snapshot_age_s = '2h'\nretention_s = 9"), [(7_200, 9); 2]);
}

#[test]
fn history_is_limited_unless_only_the_retention_is_set() {
    for (text, limit_bytes) in [
        ("[[nodes]]", 1 << 30),
        ("log.data_limit_bytes = '1GiB'", 128 << 20),
        ("retention_s = 300", u64::MAX),
        ("retention_s = 300\nlog.history_limit_bytes = '20GiB'", 20 << 30),
    ] {
        let config = Machine::new().config(text);
        assert_eq!(config.history_limit_bytes(&config.shape(None)), limit_bytes, "{text}");
    }
}

#[test]
fn data_limit_follows_the_disk_only_in_a_new_cluster() {
    let config = Config { data_dir: std::env::temp_dir(), ..Machine::new().config("shards = 2") };
    let (new, disk) = (config.shape(None), rustix::fs::statvfs(&config.data_dir).unwrap());
    assert_eq!(config.data_limit_bytes(&new), disk.f_blocks * disk.f_frsize / 16 * 7);
    let released = Shape { first_version: ClusterVersion::RECORDED_VERSIONS, ..new };
    assert_eq!(config.data_limit_bytes(&released), 64 << 30);
}

#[test]
fn values_are_read_as_people_type_them() {
    let machine = Machine::new();
    let config = machine.config(
        "\u{feff}Mode = ' Chain'\r\nmemory-limit-bytes = '1.5 gib'\nretention_s = '7D'\n\
         scrub_s = '1h 30min'\npeer_round_trip_ms = '0.25s'\nshards = '2'\nnode = 'n1'\n\
         cluster_id = 1\ndata_dir = '~/My Data'\nallow_unauthenticated = 'True'\n\
         clock.bound_us = '50µs'\n[LOG]\nbackend = 'DIRECT'\nlimit_bytes = '2GB'\n\
         [[nodes]]\nhost = 'DB-0'\n[[nodes]]\nhost = 'db-1'\nclient_port = 100",
    );
    assert_eq!((config.mode, config.log.backend), (Some(ModeConfig::Chain), LogBackend::Direct));
    assert_eq!((config.memory_limit_bytes, config.log.limit_bytes), (Some(3 << 29), 2_000_000_000));
    assert_eq!((config.retention_s, config.scrub_s), (Some(604_800), 5_400));
    assert_eq!((config.peer_round_trip_ms, config.clock.bound_us, config.shards), (250, 50, 2));
    assert_eq!(config.data_dir, machine.path("home/My Data"));
    assert_eq!((config.own().node, config.own().peer_port), (NodeId(1), 400));
    assert_eq!(config.client_addresses()[0].client[1].to_string(), "db-0:7001");
}

#[test]
fn tls_paths_start_at_the_file_and_http_follows_the_mode() {
    let machine = Machine::new();
    let files = "secret_file = 's'\n[tls]\nca_file = 'CA.crt'\ncert_file = '~/n'\nkey_file = 'k'";
    let tls = machine.config(files).tls.unwrap();
    let expected = ["etc/CA.crt", "home/n", "etc/k"].map(|name| machine.path(name));
    assert_eq!(
        ([tls.ca_file, tls.cert_file, tls.key_file], tls.mode),
        (expected, TlsMode::Required)
    );
    for (http, mode) in [
        ("", Some(TlsMode::Optional)),
        ("tls = false", None),
        ("tls = true", Some(TlsMode::Required)),
        ("require_token = true", Some(TlsMode::Required)),
    ] {
        let config = machine.config(&format!("{files}\nmode = 'Optional'\n[http]\n{http}"));
        assert_eq!(config.http_tls(), mode, "{http}");
    }
}

/// Returns the start of a message about the last line of a text.
fn last_line(text: &str) -> String {
    format!("line {}: ", text.lines().count())
}

#[test]
fn error_names_the_line_and_the_cause_also_with_data() {
    let machine = Machine::new();
    machine.create("etc/data-0", OWNER);
    for (text, cause) in [
        ("\nnode = 4", "node 4 exactly once"),
        ("\nshards = 0", "shards must be between"),
        ("shards =\u{a0}1", "invisible U+00A0"),
        ("shards\u{a0}= 1", "invisible U+00A0"),
        ("shards = -1", "a whole number"),
        ("\n\nshrads = 2", "unknown field `shrads`"),
        #[cfg(not(feature = "planted-faults"))]
        ("planted_fault = 'stale-reads'", "unknown field `planted_fault`"),
        ("mode = 'raft'\nMODE = 'chain'", "mode is set twice"),
        ("\nmode = 'paxos'", "paxos"),
        ("ranges_per_mode = 0", "ranges_per_mode"),
        ("retention_s = '1500ms'", "a multiple of 1s"),
        ("retention_s = '18446744073709551615s 1000ms'", "not a duration"),
        ("retention_s = '6M'", "minutes or months"),
        ("retention_s = '8GiB'", "not a duration"),
        ("memory_limit_bytes = '1,5GB'", "not a size"),
        ("memory_limit_bytes = '99999EiB'", "not a size"),
        ("\nmemory_limit_bytes = 8GiB", "quoted"),
        ("data_dir = ''", "is empty"),
        ("data_dir = '$HOME/data'", "only a shell"),
        ("metrics_address = '9600'", "HOST:PORT"),
        ("[log]\nsegment_bytes = 100", "4 KiB"),
        ("[log]\nsegment_bytes = '8EiB'", "log"),
        ("[log]\nlimit_bytes = 100", "too low"),
        ("[clock]\nbound_us = '900ms'", "max_offset_us"),
        ("[listen]\nhost = '0.0.0.0'", "secret_file"),
        ("\ntls = { ca_file = 'a', cert_file = 'b', key_file = 'c' }", "needs secret_file"),
        ("\ntls = { ca_file = 'a', cert_file = 'b' }", "missing field `key_file`"),
        ("[tls]\nmode = 'off'", "`required` or `optional`"),
        ("[http]\ntls = true", "[tls] section"),
        ("metrics_address = '0.0.0.0:1'\nhttp.require_token = true", "needs TLS"),
        ("[listen]\npeer_port = 65535", "leaves no ports"),
        ("[[nodes]]\nclient_port = 65535", "leaves no ports"),
        ("[[nodes]]\nhost = 'db-0'", "secret_file"),
        ("[[nodes]]\nhost = 'localhost:7000'", "without a port"),
        ("node = 0\nnodes = [{}, {}]", "cluster_id is needed"),
        ("node = 0\ncluster_id = 1\n[[nodes]]\n[[nodes]]\nnode = 0", "different numbers"),
    ] {
        let error = machine.read(text).unwrap_err();
        assert!(error.starts_with(&last_line(text)) && error.contains(cause), "{text}: {error}");
    }
}

#[test]
fn nonsense_is_refused_for_a_new_node_and_only_warned_of_with_data() {
    let (new, existing) = (Machine::new(), Machine::new());
    existing.create("etc/data-0", OWNER);
    for (text, cause) in [
        ("memory_limit_bytes = 0", "with a unit"),
        ("memory_limit_bytes = 8", "with a unit"),
        ("log.data_limit_bytes = 64", "with a unit"),
        ("log.history_limit_bytes = 4", "with a unit"),
        ("max_snapshot_age_s = 0", "at least 1"),
        ("[[nodes]]\nhost = '0.0.0.0'", "listen.host"),
        ("[[nodes]]\nhost = '10.0.0.256'", "neither"),
        ("[[nodes]]\nclient_port = 23000\npeer_port = 23001", "at port 23001"),
        ("[[nodes]]\n[[nodes]]\nhost = 'localhost'\nclient_port = 7301", "peer_port of node 0"),
        ("metrics_address = '0.0.0.0:7001'", "at port 7001"),
        ("[listen]\npeer_port = 6999", "at port 7000"),
    ] {
        let text =
            format!("cluster_id = 1\nnode = 0\nshards = 2\nallow_unauthenticated = true\n{text}");
        let error = new.read(&text).unwrap_err();
        assert!(error.starts_with(&last_line(&text)) && error.contains(cause), "{text}: {error}");
        assert_eq!(existing.read(&text).unwrap().warnings, [error]);
    }
    new.config("cluster_id = 1\nnode = 1\n[[nodes]]\n[[nodes]]\njoined = true");
}

#[test]
fn directory_of_this_node_at_the_old_meaning_is_used_with_a_warning() {
    for (typed, meaning) in [("data", "etc/data"), ("~/data", "home/data")] {
        let (machine, old) = (Machine::new(), format!("cwd/{typed}"));
        let text = |cluster_id| format!("cluster_id = {cluster_id}\ndata_dir = '{typed}'");
        assert_eq!(machine.config(&text(1)).data_dir, machine.path(meaning));
        machine.create(&old, OWNER);
        assert_eq!(machine.config(&text(2)).data_dir, machine.path(meaning));
        let file = machine.read(&text(1)).unwrap();
        assert_eq!(file.config.data_dir, machine.path(&old));
        assert!(file.warnings[0].starts_with("line 2: data_dir is taken from the working"));
        let without_id = format!("data_dir = '{typed}'");
        assert!(machine.read(&without_id).unwrap_err().contains("write an absolute path"));
        machine.create(meaning, OWNER);
        assert_eq!(machine.config(&without_id).data_dir, machine.path(meaning));
        assert!(machine.read(&text(1)).unwrap().warnings[0].contains("has data of this node too"));
        // The identity can't be read.
        let identity = machine.path(&old).join("identity.toml");
        fs::remove_file(&identity).and_then(|()| fs::create_dir(&identity)).unwrap();
        assert_eq!(machine.read(&text(1)).unwrap().config.data_dir, machine.path(&old));
    }
}

#[test]
fn secret_in_the_working_directory_displaces_that_beside_the_file_only_for_an_old_node() {
    let machine = Machine::new();
    let secret = || machine.read("secret_file = 's'").unwrap().config.secret_file.unwrap();
    fs::write(machine.path("cwd/s"), "").unwrap();
    assert_eq!(secret(), machine.path("cwd/s"));
    fs::write(machine.path("etc/s"), "").unwrap();
    assert_eq!(secret(), machine.path("etc/s"));
    let data_dir = machine.create("etc/data-0", OWNER);
    assert_eq!(secret(), machine.path("cwd/s"));
    data_dir.set_format(NEWEST_FORMAT).unwrap();
    assert_eq!(secret(), machine.path("etc/s"));
}

#[test]
fn replicas_are_checked_and_default_only_in_a_new_cluster() {
    let machine = Machine::new();
    assert!(machine.read("replicas = 2").unwrap_err().contains("1, 3, 5 or 7"));
    assert!(machine.read("replicas = 5").unwrap_err().contains("need 5 nodes"));
    let (single, omitted) = (machine.config("replicas = 1").shape(None), Config::default());
    let replicas = |recorded| omitted.shape(recorded).replicas.map(u8::from);
    let old = omitted.shape_of_oldest_program();
    assert_eq!([None, Some(&single), Some(&old)].map(replicas), [Some(3), Some(1), None]);
}

#[test]
fn limits_take_units_and_the_audit_file_keeps_its_case() {
    let machine = Machine::new();
    let config = machine.config("limits.in_flight_bytes_per_user = '2 MiB'\naudit.file = 'A.log'");
    assert_eq!(config.limits.in_flight_bytes_per_user, Some(2 << 20));
    assert_eq!(config.audit.file, Some(machine.path("etc/A.log")));
    let limits = machine.config("limits.in_flight_bytes_per_address = '2 MiB'").limits;
    assert_eq!(limits.in_flight_bytes_per_address, Some(2 << 20));
    let error = |text| machine.read(text).unwrap_err();
    assert!(error("limits.in_flight_bytes_per_address = 64").contains("with a unit"));
    assert!(error("audit.kept_files = 0").contains("between 1 and 1000"));
}
