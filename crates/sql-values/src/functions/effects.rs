//! The functions that the executor does, because they need the session, the store or the binder.

use super::declaration::{Effect, Function};
use crate::functions;

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Volatile Effect {
        1598 random() -> Float8 => Effect::Random;
        3432 gen_random_uuid() -> Uuid => Effect::Uuid;
        2649 clock_timestamp() -> Timestamptz => Effect::Clock;
        2626 pg_sleep(seconds: Float8) -> Void => Effect::Sleep;
        3935 pg_sleep_for(span: Interval) -> Void => Effect::SleepFor;
        3936 pg_sleep_until(end: Timestamptz) -> Void => Effect::SleepUntil;
        2078 set_config(name: Text, value: Text, is_local: Bool) -> Text => Effect::SetSetting;

        1574 nextval(sequence: Regclass) -> Int8 => Effect::NextValue;
        1575 currval(sequence: Regclass) -> Int8 => Effect::CurrentValue;
        2559 lastval() -> Int8 => Effect::LastValue;
        1576 setval(sequence: Regclass, value: Int8) -> Int8 => Effect::SetValue;
        1765 setval(sequence: Regclass, value: Int8, is_called: Bool) -> Int8 => Effect::SetValue;
        4032 pg_sequence_last_value(sequence: Regclass) -> Int8 => Effect::ReservedValue;

        2880 pg_advisory_lock(key: Int8) -> Void => SESSION_LOCK;
        2886 pg_advisory_lock(key1: Int4, key2: Int4) -> Void => SESSION_LOCK;
        3089 pg_advisory_xact_lock(key: Int8) -> Void => TRANSACTION_LOCK;
        3093 pg_advisory_xact_lock(key1: Int4, key2: Int4) -> Void => TRANSACTION_LOCK;
        2882 pg_try_advisory_lock(key: Int8) -> Bool => TRY_SESSION_LOCK;
        2888 pg_try_advisory_lock(key1: Int4, key2: Int4) -> Bool => TRY_SESSION_LOCK;
        3091 pg_try_advisory_xact_lock(key: Int8) -> Bool => TRY_TRANSACTION_LOCK;
        3095 pg_try_advisory_xact_lock(key1: Int4, key2: Int4) -> Bool => TRY_TRANSACTION_LOCK;
        2884 pg_advisory_unlock(key: Int8) -> Bool => Effect::Unlock;
        2890 pg_advisory_unlock(key1: Int4, key2: Int4) -> Bool => Effect::Unlock;
        2892 pg_advisory_unlock_all() -> Void => Effect::UnlockAll;

        2561 pg_blocking_pids(pid: Int4) -> [Int4] => Effect::BlockingSessions;
        3378 pg_isolation_test_session_is_blocked(pid: Int4, blockers: [Int4]) -> Bool
            => Effect::IsBlocked;
        2171 pg_cancel_backend(pid: Int4) -> Bool => Effect::CancelSession;
        2096 pg_terminate_backend(pid: Int4, timeout: Int8 = "0") -> Bool, named()
            => Effect::TerminateSession;
        2230 pg_stat_clear_snapshot() -> Void => Effect::ClearStatistics;

        2324 pg_database_size(database: Oid) -> Int8 => Effect::DatabaseSize;
        2168 pg_database_size(database: Name) -> Int8 => Effect::DatabaseSize;
        2325 pg_relation_size(relation: Regclass) -> Int8, reads_catalog() => OWN_SIZE;
        2332 pg_relation_size(relation: Regclass, fork: Text) -> Int8, reads_catalog() => OWN_SIZE;
        2997 pg_table_size(table: Regclass) -> Int8, reads_catalog() => OWN_SIZE;
        2998 pg_indexes_size(table: Regclass) -> Int8, reads_catalog() => INDEXES_SIZE;
        2286 pg_total_relation_size(table: Regclass) -> Int8, reads_catalog() => TOTAL_SIZE;
    }
    Stable Effect {
        2648 statement_timestamp() -> Timestamptz => Effect::StatementTime;
        2026 pg_backend_pid() -> Int4 => Effect::ProcessId;
        2077 current_setting(name: Text) -> Text => Effect::GetSetting;
        3294 current_setting(name: Text, missing_ok: Bool) -> Text => Effect::GetSetting;

        1641 pg_get_viewdef(view: Oid) -> Text, reads_catalog() => Effect::ShowView;
        1640 pg_get_viewdef(view: Text) -> Text, reads_catalog() => Effect::ShowView;
        2506 pg_get_viewdef(view: Oid, pretty: Bool) -> Text, reads_catalog() => Effect::ShowView;
        2505 pg_get_viewdef(view: Text, pretty: Bool) -> Text, reads_catalog() => Effect::ShowView;
        3159 pg_get_viewdef(view: Oid, width: Int4) -> Text, reads_catalog() => Effect::ShowView;
        1573 pg_get_ruledef(rule: Oid) -> Text, reads_catalog() => Effect::ShowRule;
        2504 pg_get_ruledef(rule: Oid, pretty: Bool) -> Text, reads_catalog() => Effect::ShowRule;
        1716 pg_get_expr(tree: NodeTree, table: Oid) -> Text, reads_catalog()
            => Effect::ShowExpression;
        2509 pg_get_expr(tree: NodeTree, table: Oid, pretty: Bool) -> Text, reads_catalog()
            => Effect::ShowExpression;
        1643 pg_get_indexdef(index: Oid) -> Text, reads_catalog() => Effect::ShowIndex;
        2507 pg_get_indexdef(index: Oid, column: Int4, pretty: Bool) -> Text, reads_catalog()
            => Effect::ShowIndex;
        1387 pg_get_constraintdef(constraint: Oid) -> Text, reads_catalog()
            => Effect::ShowConstraint;
        2508 pg_get_constraintdef(constraint: Oid, pretty: Bool) -> Text, reads_catalog()
            => Effect::ShowConstraint;
    }
    Stable Unsupported {
        1181 age(a: Xid) -> Int4 => ();
    }
};

const SESSION_LOCK: Effect = Effect::Lock { waits: true, is_of_session: true };
const TRANSACTION_LOCK: Effect = Effect::Lock { waits: true, is_of_session: false };
const TRY_SESSION_LOCK: Effect = Effect::Lock { waits: false, is_of_session: true };
const TRY_TRANSACTION_LOCK: Effect = Effect::Lock { waits: false, is_of_session: false };

const OWN_SIZE: Effect = Effect::Size { of_own: true, of_indexes: false };
const INDEXES_SIZE: Effect = Effect::Size { of_own: false, of_indexes: true };
const TOTAL_SIZE: Effect = Effect::Size { of_own: true, of_indexes: true };
