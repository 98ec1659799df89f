//! Elections and membership, on databases in memory.

use super::locks::{lease, run, wait_for_length};
use crate::{
    Prefix,
    recipes::{
        MAX_ANNOUNCED_BYTES, RecipeError,
        election::Election,
        membership::{Member, MemberChange, Membership},
    },
};

#[test]
fn observer_sees_each_leader_in_the_order_of_the_campaigns() {
    run(async |db| {
        let election = Election::new(&db, "e").unwrap();
        let mut watch = election.observe().await.unwrap();
        let (mut campaigns, own_lease) = (Vec::new(), lease(&db).await);
        for value in ["ann", "bob", "withdrawn", "cy"] {
            let lease = if value == "bob" { own_lease.clone() } else { lease(&db).await };
            let election = election.clone();
            campaigns.push(tokio::spawn(async move { election.campaign(value, lease).await }));
            wait_for_length(&db, "e\0e", campaigns.len()).await;
        }
        campaigns.remove(2).abort();
        wait_for_length(&db, "e\0e", 3).await;

        let mut leaders = Vec::new();
        for (campaign, value) in campaigns.into_iter().zip(["ann", "bob", "cy"]) {
            let leadership = campaign.await.unwrap().unwrap();
            let leader = election.leader().await.unwrap().unwrap();
            assert_eq!((&leader.value, leader.token), (&value.into(), leadership.fence().token()));
            leaders.push(Some(leader));
            if value == "bob" {
                db.revoke_lease(own_lease.id()).await.unwrap();
                leadership.lost().await.unwrap();
            } else {
                leadership.resign().await.unwrap();
            }
        }
        assert_eq!(watch.leader(), None);
        for leader in leaders.into_iter().chain([None]) {
            assert_eq!(watch.next_leader().await, Ok(leader));
        }
    });
}

#[test]
fn follower_sees_joins_replacements_and_leaves() {
    run(async |db| {
        let (group, lease) = (Membership::new(&db, "g").unwrap(), lease(&db).await);
        let member =
            |id: &'static str, value: &'static str| Member { id: id.into(), value: value.into() };
        let left = |id: &'static str| MemberChange::Left { id: id.into() };
        let old = group.join("b", "1", lease.clone()).await.unwrap();
        let mut watch = group.follow().await.unwrap();
        assert_eq!(watch.members(), [member("b", "1")]);

        let _new = group.join("b", "2", lease.clone()).await.unwrap();
        assert_eq!(watch.next_changes().await.unwrap(), [MemberChange::Joined(member("b", "2"))]);
        old.lost().await.unwrap();
        assert_eq!(old.leave().await, Err(RecipeError::Lost));

        let dropped = group.join("a", "3", lease.clone()).await.unwrap();
        assert_eq!(watch.next_changes().await.unwrap(), [MemberChange::Joined(member("a", "3"))]);
        assert_eq!(group.members().await.unwrap(), [member("a", "3"), member("b", "2")]);
        drop(dropped);
        assert_eq!(watch.next_changes().await.unwrap(), [left("a")]);
        db.revoke_lease(lease.id()).await.unwrap();
        assert_eq!(watch.next_changes().await.unwrap(), [left("b")]);
        assert_eq!(watch.members(), []);
    });
}

#[test]
fn follower_reports_a_foreign_row_and_continues_once_it_is_gone() {
    run(async |db| {
        let group = Membership::new(&db, "g").unwrap();
        let _member = group.join("a", "", lease(&db).await).await.unwrap();
        let mut watch = group.follow().await.unwrap();
        db.put("g\0mm", "foreign").await.unwrap();
        assert!(matches!(watch.next_changes().await, Err(RecipeError::InvalidRow { .. })));
        assert!(matches!(group.members().await, Err(RecipeError::InvalidRow { .. })));
        db.delete("g\0mm").await.unwrap();
        let (changes, deleted) = tokio::join!(watch.next_changes(), db.clear_span(Prefix("g")));
        deleted.unwrap();
        assert_eq!(changes.unwrap(), [MemberChange::Left { id: "a".into() }]);
    });
}

#[test]
fn invalid_ids_and_values_are_refused_with_their_cause() {
    run(async |db| {
        let (group, lease) = (Membership::new(&db, "g").unwrap(), lease(&db).await);
        let error = async |id: &str, bytes| {
            group.join(id, vec![0; bytes], lease.clone()).await.unwrap_err().to_string()
        };
        assert!(error("", 0).await.starts_with("the id is invalid: it has 0 bytes"));
        assert!(error("a", MAX_ANNOUNCED_BYTES + 1).await.contains("65537 bytes, more than 65536"));
        assert_eq!(db.scan(..).all().await.unwrap(), []);
    });
}
