//! Backups on a schedule, in a directory and on a server of S3.

use std::{
    io::{self, Read, Write},
    net::{TcpListener, TcpStream},
    thread,
};

use rustix::process::Signal;

use crate::{
    metrics::{get, sum},
    support::{job::Job, shell::Shell},
};

/// Stores three values of a key, and restores each. A large value needs several parts in S3.
pub(crate) fn restores_each_time(shell: &mut Shell, place: &str) {
    shell.export("PALISADE_CONNECT", "file:db");
    shell.export("PLACE", format!("{place} --encryption-key-file key"));
    let values = shell.run(
        r#"
        palisade key create --encryption key
        head -c 9000000 /dev/urandom | tee large | palisade put large >&2
        palisade backup schedule $PLACE --once >&2
        for value in a b c; do
            palisade put user/42 $value --json | cut -d'"' -f4 >$value
            test $value = a || palisade backup schedule $PLACE --once
        done
        for at in "--at $(cat a)" "--at $(cat b)" ""; do
            palisade backup restore $PLACE $at --replace --connect file:copy >&2
            palisade get user/42 --connect file:copy
        done
        palisade get large --raw --connect file:copy | cmp - large
        palisade delete large --connect file:copy >&2"#,
    );
    assert_eq!(values, ["a", "b", "c"]);
    shell.expect("palisade backup verify $PLACE", 0, "complete: ");
    shell.expect(&format!("palisade backup restore {place}"), 1, "--encryption-key-file");
    shell.expect("palisade backup restore $PLACE --at tomorrow", 1, "the last stored time");
    shell.expect("palisade backup schedule $PLACE --once --connect mem:", 2, "another database");

    shell.expect(&format!("palisade backup schedule {place} --once"), 2, "encryption");

    // The restored database continues the place, and its backups displace the first one.
    shell.export("PALISADE_CONNECT", "file:copy");
    let again = "sleep 1.1; palisade backup schedule $PLACE --once --every 1s --keep 1s";
    shell.run(&format!(
        "{again}; palisade backup restore $PLACE --at $(cat a) --connect mem:; {again}"
    ));
    assert_eq!(shell.run("palisade backup list $PLACE").len(), 2);
    shell.expect("palisade backup restore $PLACE --at $(cat a)", 1, "the oldest backup");
    shell.expect("palisade backup schedule $PLACE --once --connect file:db", 1, "taken over");
    shell.run("palisade backup restore $PLACE --connect mem:");
}

#[test]
fn directory_restores_each_time_within_the_retention() {
    let mut shell = Shell::new();
    restores_each_time(&mut shell, "place");
    shell.run("for _ in 1 2; do palisade backup schedule $PLACE --once; done");
    shell.expect("palisade backup list $PLACE | grep -c missing", 1, "0");
    shell.run("rm $(ls place/feed-* | tail -n 2 | head -n 1)");
    shell.expect("palisade backup restore $PLACE --replace", 1, "are missing");
    shell.expect("palisade backup list $PLACE", 0, "is missing");
    shell.expect("palisade backup verify $PLACE", 1, "are missing");
}

#[test]
fn schedule_reports_its_age_and_continues_after_a_kill_and_a_restore() {
    let shell = Shell::new();
    let mut dev =
        Job::start(&mut shell.command(&format!("exec palisade dev --json --port {}", shell.port)));
    dev.first_line();
    let start = || {
        Job::start(
            &mut shell.command("exec palisade backup schedule place --json --feed-every 1s 2>log"),
        )
    };
    let is_stored = |value| {
        shell.wait_for(&format!(
            "cat log; palisade backup restore place --replace --connect file:copy
        palisade get user/42 --connect file:copy | grep {value}"
        ));
    };
    start().first_line();
    shell.run("palisade put user/42 Ann --ttl 1h");
    let [schedule, second] = [start(), start()];
    is_stored("Ann");
    shell.expect("palisade ttl user/42 --json --connect file:copy", 0, r#""ttl_ms":3"#);
    shell.run("palisade backup restore place --replace; palisade put user/42 Bob");
    is_stored("Bob");
    let page = |node: u16, path| get(([127, 0, 0, 1], shell.port + 600 + node).into(), path).1;
    let mut scrapes = (0..600).map(|round| {
        thread::sleep(std::time::Duration::from_millis(200));
        page(round % 3, "/metrics")
    });
    let metrics = scrapes.find(|it| it.contains("palisade_backup_age_seconds{")).unwrap();
    assert_eq!(sum(&metrics, "palisade_backup_interval_seconds", "schedule-") as u64, 86_400);
    assert!(sum(&metrics, "palisade_backup_age_seconds", "") < 3600.0);
    schedule.stop(Signal::TERM);
    second.stop(Signal::TERM);
    dev.stop(Signal::INT);
}

#[test]
fn restore_without_replace_keeps_the_rows_of_sql() {
    let mut shell = Shell::new();
    shell.export("PALISADE_CONNECT", "file:db");
    shell.run(
        r"palisade backup create empty --connect mem:; palisade put -e '\xff\xffpalisade/s/1' x",
    );
    shell.expect("palisade backup restore empty", 1, "not empty");
}

/// Relays one request on each connection. Refuses some, and loses or cuts the replies of others.
fn relay_with_faults(listener: &TcpListener, server_port: u16) {
    for (client, number) in listener.incoming().flatten().zip(0..) {
        let relay = move || {
            let (mut client, mut head) = (&client, Vec::new());
            while !head.ends_with(b"\r\n\r\n") && client.take(1).read_to_end(&mut head)? > 0 {}
            let head =
                String::from_utf8_lossy(&head).replacen("\r\n", "\r\nconnection: close\r\n", 1);
            let length =
                head.lines().find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
            let mut request = head.into_bytes();
            client.take(length.unwrap_or(0)).read_to_end(&mut request)?;
            let mut reply = b"HTTP/1.1 503 Slow Down\r\nconnection: close\r\n\r\n".to_vec();
            if number % 6 != 0 {
                let mut server = TcpStream::connect(("127.0.0.1", server_port))?;
                reply.clear();
                server.write_all(&request).and_then(|()| server.read_to_end(&mut reply))?;
            }
            client.write_all(match number % 6 {
                2 => &[],
                4 => &reply[..reply.len() - 9],
                _ => &reply,
            })
        };
        let _: io::Result<()> = relay();
    }
}

#[test]
#[ignore = "needs MinIO"]
fn s3_restores_each_time_despite_failing_and_paged_replies() {
    let (mut shell, listener) = (Shell::new(), TcpListener::bind("127.0.0.1:0").unwrap());
    let port = shell.port;
    shell.export("AWS_ENDPOINT_URL", format!("http://{}", listener.local_addr().unwrap()));
    for name in
        ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"]
    {
        shell.export(name, "palisade");
    }
    shell.export("NO_PROXY", "127.0.0.1");
    let _server = Job::start(&mut shell.command(&format!(
        "HOME=. MINIO_UPDATE=off MINIO_BROWSER=off \
         exec minio server --address 127.0.0.1:{port} s3 2>log"
    )));
    thread::spawn(move || relay_with_faults(&listener, port));
    let put = format!(
        "curl -fsS -X PUT -d '' --aws-sigv4 aws:amz:us-east-1:s3 -u palisade:palisade \
         -H x-amz-content-sha256:UNSIGNED-PAYLOAD http://127.0.0.1:{port}/bucket"
    );
    shell.wait_for(&put);
    // These fill the first page of each listing of the segments.
    shell.run(&format!("{put}/a/b/feed-0[0-1000]"));
    restores_each_time(&mut shell, "s3://bucket/a/b/");
    shell.expect("AWS_SECRET_ACCESS_KEY=wrong palisade backup list $PLACE", 1, "403");
    shell.expect("palisade backup list s3://absent", 1, "does not exist");
}
