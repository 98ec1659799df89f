//! The calls of both clients. A `let` with a type pins the result of its call.

use std::{
    error::Error as StdError,
    fs::File,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use palisade::{
    backup::{self, FeedFile, FeedFileError, PointInTime, Summary},
    mergeable::{self, Document, Quorum, Replica, ReplicaId, SyncReport, Update},
    recipes::{election::*, lock::*, membership::*, outbox::*, queue::*, saga::*, *},
    *,
};
use palisade_client::ClientBuilder;

type Done = Result<(), Box<dyn StdError + Send + Sync>>;

const TIME: Duration = Duration::from_secs(1);
const LENGTH: Index<u32, u64, String> =
    Index::new("length", |_, name: &String| name.len() as u32).only_if(|id, _| *id > 0);
const NAME: Index<String, u64, String> = Index::unique("name", |_, name| name.clone());

/// Builds only if a call has this result and this error.
macro_rules! returns {
    ($error:ty: $($call:expr => $result:ty;)*) => {
        $(let _: Result<$result, $error> = $call;)*
    };
}

/// Defines a function with the calls that both clients have. `$wait` is `.await`, or nothing.
macro_rules! calls {
    ($name:ident, $Client:ty, $Transaction:ty, $Lease:ty, $Feed:ty, $($wait:tt)*) => {
        async fn $name(db: &$Client, tx: &mut $Transaction, ts: Timestamp) -> Done {
            let lease: $Lease = db.lease(TIME)$($wait)*?;
            let (id, _, _): (LeaseId, Duration, Instant) =
                (lease.id(), lease.ttl(), lease.valid_until());
            let () = lease.ended()$($wait)*;
            let savepoint: Savepoint = tx.savepoint();
            let _: $Transaction = db.begin_with_priority(tx.priority());
            let () = tx.set_call_timeout(TIME);
            returns! { ClientError:
                db.put_expiring("key", vec![1], &lease)$($wait)* => Committed;
                db.expire(b"key", TIME)$($wait)* => Committed;
                db.persist(String::new())$($wait)* => Committed;
                db.expiry("key")$($wait)* => Option<Expiry>;
                db.grant_lease(TIME)$($wait)* => LeaseId;
                db.renew_lease(id)$($wait)* => Committed;
                db.revoke_lease(id)$($wait)* => ();
                lease.revoke()$($wait)* => ();
                db.commit_returning(Commit::new())$($wait)* => CommitResults;
                db.cluster_status()$($wait)* => ClusterStatus;
                db.compact()$($wait)* => Compaction;
                tx.get_many(["key"])$($wait)* => Vec<Option<Bytes>>;
                tx.get_many_for_update(vec![Bytes::new()])$($wait)* => Vec<Option<Bytes>>;
                tx.get_many_mixed(["shared"], Some("exclusive"))$($wait)* => Vec<Option<Bytes>>;
                tx.add("key", 1_i64).and(tx.min("key", 1_i64)).and(tx.max("key", 1_i64)) => ();
                tx.put_expiring("key", "value", id) => ();
                tx.expire("key", Expiry::After(TIME)).and(tx.persist("key")) => ();
                tx.clear_span("a".."b") => ();
                tx.rollback_to(savepoint).and(tx.release_savepoint(savepoint)) => ();
            }

            let options = ChangeFeedOptions::new().after(ts).max_age(TIME);
            let mut feed: $Feed = db.open_change_feed("feed")$($wait)*?;
            let _: (ChangeFeedInfo, [Timestamp; 2], ()) =
                (feed.info(), [feed.opened_ts(), feed.seen_ts()], feed.skip_to(ts));
            returns! { ChangeFeedError:
                db.create_change_feed("feed", Prefix("a"), options)$($wait)* => ChangeFeedInfo;
                db.change_feeds()$($wait)* => Vec<ChangeFeedInfo>;
                db.delete_change_feed("feed")$($wait)* => ();
                feed.next_transactions()$($wait)* => Vec<CommittedTransaction>;
                feed.acknowledge(ts)$($wait)* => ();
            }

            type Pair = (u64, String);
            let table: Table<u64, String, $Client> =
                Table::open_with(db, "table", &[&LENGTH, &NAME])$($wait)*?;
            let snapshot = db.snapshot();
            let mut scan: TableScan<'static, u64, String, $Client> =
                table.rows(1..3).backward().limit(1_usize).page_rows(1_u32);
            let cursor: Option<Bytes> = scan.cursor();
            let _: Option<Result<Pair, ClientError>> = scan.next()$($wait)*;
            returns! { ClientError:
                scan.next_page()$($wait)* => Option<Vec<Pair>>;
                table.rows_at(&snapshot, ..).after(cursor).all()$($wait)* => Vec<Pair>;
                table.rows_in(tx, NAME.equal_to("ann")).first()$($wait)* => Option<Pair>;
                table.rows_for_update(tx, LENGTH.range(1..=2)).all()$($wait)* => Vec<Pair>;
                table.rows_skip_locked(tx, 1..).all()$($wait)* => Vec<Pair>;
                table.pair((Bytes::new(), Bytes::new())) => Pair;
                table.insert(1, "ann")$($wait)* => Committed;
                table.get_at(&snapshot, 1)$($wait)* => Option<String>;
                table.get_in(tx, 1)$($wait)* => Option<String>;
                table.get_for_update(tx, 1)$($wait)* => Option<String>;
                table.put_in(tx, 1, &String::new())$($wait)* => ();
                table.insert_in(tx, 1, "ann")$($wait)* => ();
                table.delete_in(tx, 1)$($wait)* => ();
                table.get_many_at(&snapshot, [1])$($wait)* => Vec<Option<String>>;
                table.get_many_in(tx, 1..3)$($wait)* => Vec<Option<String>>;
                table.get_many_for_update(tx, [1])$($wait)* => Vec<Option<String>>;
                table.put_many_in(tx, [(1, String::new())])$($wait)* => ();
                table.insert_many_in(tx, [(1, &String::new())])$($wait)* => ();
                table.clone().drop_index("name")$($wait)* => bool;
                table.clone().drop_schema()$($wait)* => ();
                table.drop_table()$($wait)* => ();
                Table::open(db, "table")$($wait)* => Table<(char, u8), (), $Client>;
            }

            let lease = SharedLease::from(db.lease(TIME)$($wait)*?);
            let lock: Lock<$Client> = Lock::new(db, "lock")?;
            let guard: LockGuard<$Client> = lock.acquire(&lease)$($wait)*?;
            let election: Election<$Client> = Election::new(db, "election")?;
            let leadership: Leadership<$Client> = election.campaign("ann", &lease)$($wait)*?;
            let mut leaders: LeaderWatch<$Client> = election.observe()$($wait)*?;
            let group: Membership<$Client> = Membership::new(db, "group")?;
            let member: Registration<$Client> = group.join("id", "value", &lease)$($wait)*?;
            let mut members: MemberWatch<$Client> = group.follow()$($wait)*?;
            let [fence, _]: [&Fence<$Client>; 2] = [guard.fence(), leadership.fence()];
            let _: (u64, Condition, Commit) = (fence.token(), fence.condition(), fence.commit());
            let _: [Instant; 2] = [guard.valid_until(), leadership.valid_until()];
            let _: (Option<&Leader>, Vec<Member>) = (leaders.leader(), members.members());
            returns! { RecipeError:
                fence.check(tx)$($wait)* => ();
                lock.try_acquire(lease.clone())$($wait)* => Option<LockGuard<$Client>>;
                lock.acquire_within(lease, TIME)$($wait)* => Option<LockGuard<$Client>>;
                guard.lost()$($wait)*.and(guard.release()$($wait)*) => ();
                leadership.lost()$($wait)*.and(leadership.resign()$($wait)*) => ();
                member.lost()$($wait)*.and(member.leave()$($wait)*) => ();
                election.leader()$($wait)* => Option<Leader>;
                leaders.next_leader()$($wait)* => Option<Leader>;
                group.members()$($wait)* => Vec<Member>;
                members.next_changes()$($wait)* => Vec<MemberChange>;
            }

            let queue: Queue<$Client> =
                Queue::new(db, "queue")?.with_max_deliveries(1_u64)?.with_key_window(TIME)?;
            let Message { id, receipt, .. } = queue.receive(TIME)$($wait)*?.unwrap();
            let message = NewMessage::new("job").delay(TIME).idempotency_key("key");
            let outbox: Outbox<$Client> = Outbox::new(db, "outbox")?.with_key_window(TIME)?;
            let outbox = outbox.with_lease(TIME)?.with_backoff(TIME, TIME)?;
            let inbox: Inbox<$Client> = Inbox::new(db, "inbox")?.with_key_window(TIME)?;
            let builder: SagaBuilder<$Client> = Saga::builder(db, "saga");
            let saga = builder.lease(TIME).backoff(TIME, TIME).max_attempts(1_u64).build()?;
            returns! { RecipeError:
                queue.send(message)$($wait)* => bool;
                queue.send_in(tx, "job")$($wait)* => bool;
                queue.receive_waiting(TIME, TIME)$($wait)* => Option<Message>;
                queue.acknowledge(receipt)$($wait)* => ();
                queue.acknowledge_in(tx, receipt)$($wait)* => ();
                queue.extend(receipt, TIME)$($wait)* => ();
                queue.release(receipt, TIME)$($wait)* => ();
                queue.dead_letters(Some(id), 1_usize)$($wait)* => Vec<DeadLetter>;
                queue.retry_dead_letter(id)$($wait)* => bool;
                queue.remove_dead_letter(id)$($wait)* => bool;
                queue.counts()$($wait)* => QueueCounts;
                outbox.add_in(tx, "key", "payload")$($wait)* => bool;
                outbox.status()$($wait)* => OutboxStatus;
                inbox.accept_in(tx, "key")$($wait)* => bool;
                saga.start("id", "input")$($wait)* => bool;
                saga.start_in(tx, "id", "input")$($wait)* => bool;
                saga.run("id")$($wait)* => SagaStatus;
                saga.run_next(TIME)$($wait)* => Option<SagaStatus>;
                saga.status("id")$($wait)* => Option<SagaStatus>;
                saga.list(Some("id"), 1_usize)$($wait)* => Vec<SagaStatus>;
                saga.unfinished(1_usize)$($wait)* => Vec<SagaStatus>;
                saga.remove("id")$($wait)* => bool;
            }

            let replica: Replica<$Client> = Replica::new(db, b"replica")?;
            let other: Replica<BlockingClient> = Replica::new(&open_blocking("mem:")?, "replica")?;
            let quorum: Quorum<$Client> = Quorum::new([replica.clone()], 1_usize, 1_usize)?;
            returns! { mergeable::Error:
                replica.get("key")$($wait)* => Document;
                replica.get_many(["key"])$($wait)* => Vec<Document>;
                replica.scan(.., 1_usize)$($wait)* => Vec<(Bytes, Document)>;
                replica.update("key", Update::increment(1_i64))$($wait)* => ();
                replica.update_many([("key", Update::set("value"))])$($wait)* => ();
                replica.update_in(tx, "key", Update::set_multi("value"))$($wait)* => Document;
                replica.sync(&other)$($wait)* => SyncReport;
                replica.id()$($wait)*.and(replica.renew_id()$($wait)*) => ReplicaId;
                quorum.get("key")$($wait)* => Document;
                quorum.update("key", Update::clear())$($wait)* => ();
                quorum.flush()$($wait)* => ();
            }
            Ok(())
        }
    };
}

calls!(awaited, Client, Transaction, Lease, ChangeFeed, .await);
calls!(blocking, BlockingClient, BlockingTransaction, BlockingLease, BlockingChangeFeed,);

async fn only_awaited(db: &Client, path: &Path, paths: &[PathBuf], file: File) -> Done {
    let key = String::new();
    returns! { ClientError:
        db.transact(async |tx| tx.get(&key).await).await => Option<Bytes>;
        db.transact_committed(async |_| Ok(1)).await => (u8, Option<Committed>);
        db.split_range("key").await.and(db.merge_ranges("key").await) => ();
        db.move_to_shard(.., ShardId(0)).await.and(db.set_span_mode(.., Mode::Raft).await) => ();
        db.set_replicas(3_u8).await.and(db.set_span_replicas(.., 3_u8).await) => ();
        db.reset_span_replicas(..).await.and(db.set_automatic_ranges(true).await) => ();
        db.scan(..).across_ranges().all().await => Vec<Row>;
        ClientBuilder::new().connect(&[]).await => Client;
    }
    let rows = Table::<u64, String>::new(db, "table").rows(..).into_stream();
    let _: &(dyn futures_lite::Stream<Item = Result<(u64, String), ClientError>> + Unpin) = &rows;

    let mut feed: FeedFile = FeedFile::open(db, "feed", path).await?;
    let (end_ts, _): (Timestamp, bool) = (feed.end_ts(), feed.has_caught_up());
    let point = PointInTime { backups: paths, feed_files: paths, at_ts: Some(end_ts) };
    returns! { FeedFileError:
        feed.append_next().await => usize;
        backup::restore_at(db, point, &[], false).await => Summary;
    }
    let _: Summary = backup::create_stream(db, paths, file, &[]).await?;

    let outbox = Outbox::new(db, "outbox")?;
    let _: usize = outbox.deliver(TIME, |_: Event| async { Err("no answer") }).await?;
    let _: RecipeError = outbox.relay(|_: Event| async { Err(1) }).await;
    let _: Saga = Saga::builder(db, "saga")
        .transaction_step("first", |tx, _| Box::pin(async { Ok(tx.delete("key").map(|()| "")?) }))
        .transaction_compensation(|_, _| -> StepFuture<'_, ()> { Box::pin(async { Ok(()) }) })
        .external_step("second", |_| async { Err::<Vec<u8>, _>(StepError::transient(1)) })
        .external_compensation(|_| async { Err(StepError::permanent("cause")) })
        .build()?;
    Ok(())
}

fn only_blocking(outbox: &Outbox<BlockingClient>) {
    let _: Result<usize, RecipeError> = outbox.deliver(TIME, |_: Event| Err("no answer"));
    let _: RecipeError = outbox.relay(|_: Event| Err(1));
}

/// The futures of the calls can be spawned.
fn spawn(db: &Client, tx: &mut Transaction, path: &Path, file: File) {
    fn send(_: impl Future + Send) {}
    send(awaited(db, tx, Timestamp::ZERO));
    send(only_awaited(db, path, &[], file));
    send(DatabaseBuilder::new().open("mem:"));
}

fn builders(key: AccessKey, token: Token, path: &Path) -> Result<BlockingClient, Error> {
    let files = TlsOptions::ca_file(path).certificate_files("user.crt", path).server_name("host");
    let texts = TlsOptions::ca_pem("text").certificate_pem(b"text", String::new());
    let client = ClientBuilder::from(ClientOptions::default()).cluster_id(1_u64).timeout(TIME);
    let client =
        client.key(key).tls(files).token(token.clone()).commit_protocol(CommitProtocol::Classic);
    let builder = DatabaseBuilder::from(client).cluster_id(1_u64).timeout(TIME).key(key);
    let builder = builder.tls(texts).token(token).commit_protocol(CommitProtocol::Classic);
    let builder = builder.storage(StorageOptions::default()).shards(2_u16);
    builder.max_snapshot_age_s(1_u64).history_limit_bytes(1_u64).open_blocking("mem:")
}

fn values(status: &ClusterStatus, step: &StepContext, document: &Document, id: MessageId) {
    let commit = Commit::new().put_expiring("key", "value", TIME).expire("key", TIME);
    let _: Commit = commit.persist("key").add_bounded("key", 1_i64, 0_i64);
    let _ = |it: CommitResults| -> (Committed, Option<i64>) { (it.committed, it.get("key")) };
    let _ = |it: Compaction| -> (u64, u64, bool) {
        (it.before_bytes(), it.after_bytes(), it.is_complete())
    };
    let _ = |it: LeaseId| -> (Option<LeaseId>, Duration) {
        (LeaseId::from_bytes(&it.to_bytes()), it.ttl())
    };
    let _: (&[NodeStatus], &Topology) = (status.nodes(), status.topology());
    let node: NodeId = status.unreachable_nodes().next().unwrap();
    let _: (Option<&'static str>, Option<String>) =
        (status.clock_source(node), status.clock_problem(node));
    let _: Vec<Bytes> = table_prefixes("table");
    let _: [&str; 3] = [step.id(), step.idempotency_key(), step.action_key()];
    let _: (&Bytes, Option<&Bytes>, u64) = (step.input(), step.output("step"), step.attempt());
    let _: (Timestamp, Option<MessageId>) = (id.sent_ts(), MessageId::from_bytes(id.as_bytes()));
    let _: Update = Update::insert("a").and(Update::remove("b")).at(["field"]).observed(document);
    let _: (i64, Option<Bytes>) = (document.counter(), document.register());
    let _: [Vec<Bytes>; 3] = [document.values(), document.elements(), document.fields()];
    let _: [bool; 2] = [document.contains("a"), document.field(b"field").is_empty()];
}
