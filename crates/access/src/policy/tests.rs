//! Updates of a policy, and the logins that follow.

use palisade_wire::{LoginRefusal, Token, TokenHash};

use super::{PolicyChange::*, *};
use crate::{Grant, KeySet, Rights};

const NOW_US: u64 = 1_800_000_000_000_000;

fn ada() -> String {
    "ada".into()
}

fn hash(number: u16) -> TokenHash {
    Token::from_bytes(number.to_le_bytes().repeat(16).try_into().unwrap()).hash()
}

fn certificate(key: u8, not_before_us: u64) -> Credential {
    let (key, not_after_us) = (PublicKeyHash([key; 32]), NOW_US + 100);
    Credential::Certificate(CertificateFacts {
        common_name: ada(),
        key,
        not_before_us,
        not_after_us,
    })
}

fn apply(
    policy: &mut Policy,
    changes: impl IntoIterator<Item = PolicyChange>,
) -> Result<u64, PolicyError> {
    let (base, changes) = (policy.number(), changes.into_iter().collect());
    policy.apply(PolicyUpdate { id: base, base, changes }, NOW_US)
}

/// Returns the changes that add a user with a token, certificates and a role of the same name.
fn tenant(name: &str, token: u16) -> [PolicyChange; 6] {
    [
        AddUser { user: name.into() },
        AddRole { role: name.into() },
        PolicyChange::Grant { role: name.into(), grant: Grant::Read(format!("{name}/").into()) },
        GrantRole { user: name.into(), role: name.into() },
        AddToken { user: name.into(), hash: hash(token), expires_us: Some(NOW_US + 100) },
        EnableCertificates { user: name.into() },
    ]
}

/// Returns a decoded policy, whose index of tokens is rebuilt.
fn with_ada() -> Policy {
    let mut policy = Policy::default();
    apply(&mut policy, tenant("ada", 1)).unwrap();
    Policy::from_bytes(&policy.to_bytes()).unwrap()
}

fn refusal(policy: &Policy, credential: &Credential) -> Option<LoginRefusal> {
    policy.login(credential, NOW_US).err()
}

#[test]
fn login_has_the_rights_of_the_roles_until_the_expiry() {
    let rights = Rights { read: KeySet::of_prefixes(["ada/"]), ..Rights::default() };
    let token = (Credential::Token(hash(1)), LoginRefusal::TokenExpired);
    for (credential, expired) in [token, (certificate(1, 0), LoginRefusal::CertificateExpired)] {
        let mut policy = with_ada();
        assert_eq!(policy.login(&credential, NOW_US + 99).unwrap().rights, rights);
        assert_eq!(policy.login(&credential, NOW_US + 100), Err(expired));
        let grant = PolicyChange::Grant { role: ada(), grant: Grant::Administer };
        apply(&mut policy, [RemoveRole { role: ada() }, AddRole { role: ada() }, grant]).unwrap();
        assert_eq!(policy.login(&credential, NOW_US).unwrap().rights, Rights::default());
        apply(&mut policy, [GrantRole { user: ada(), role: ADMIN_ROLE.into() }]).unwrap();
        assert_eq!(policy.login(&credential, NOW_US).unwrap().rights, Rights::admin());
    }
}

#[test]
fn revocation_leaves_the_other_credentials_valid() {
    let mut policy = with_ada();
    let second = AddToken { user: ada(), hash: hash(2), expires_us: None };
    let revoke = RevokeToken { user: ada(), id: hash(1).id() };
    apply(&mut policy, [second, revoke, RevokeCertificate { key: PublicKeyHash([1; 32]) }])
        .unwrap();
    let of_tokens = [1, 2].map(|it| refusal(&policy, &Credential::Token(hash(it))));
    assert_eq!(of_tokens, [Some(LoginRefusal::UnknownToken), None]);
    let of_certificates = [1, 2].map(|key| refusal(&policy, &certificate(key, 0)));
    assert_eq!(of_certificates, [Some(LoginRefusal::CertificateRevoked), None]);
}

#[test]
fn name_that_is_added_again_revives_no_credential() {
    let (mut policy, old, backdated) = (with_ada(), certificate(1, 0), certificate(2, NOW_US - 1));
    apply(&mut policy, [RemoveUser { user: ada() }]).unwrap();
    assert_eq!(refusal(&policy, &old), Some(LoginRefusal::UnknownUser));
    apply(&mut policy, [AddUser { user: ada() }]).unwrap();
    assert_eq!(refusal(&policy, &Credential::Token(hash(1))), Some(LoginRefusal::UnknownToken));
    assert_eq!(refusal(&policy, &old), Some(LoginRefusal::CertificatesDisabled));
    let accept = AcceptCertificate { user: ada(), key: PublicKeyHash([2; 32]) };
    apply(&mut policy, [EnableCertificates { user: ada() }, accept]).unwrap();
    let refusals = [&old, &backdated, &certificate(3, NOW_US + 1)].map(|it| refusal(&policy, it));
    assert_eq!(refusals, [Some(LoginRefusal::CertificateTooOld), None, None]);
    apply(&mut policy, [RevokeCertificates { user: ada() }]).unwrap();
    assert_eq!(refusal(&policy, &backdated), Some(LoginRefusal::CertificateTooOld));
}

#[test]
fn removal_revokes_certificates_that_were_never_enabled() {
    let mut policy = Policy::default();
    apply(&mut policy, [AddUser { user: ada() }, RemoveUser { user: ada() }]).unwrap();
    apply(&mut policy, tenant("ada", 1)).unwrap();
    assert_eq!(refusal(&policy, &certificate(1, 0)), Some(LoginRefusal::CertificateTooOld));
}

#[test]
fn failed_update_changes_nothing_and_names_its_cause() {
    let grant = Grant::Read("ada/x".into());
    let failures = [
        (AddUser { user: ada() }, "exists already"),
        (AddUser { user: "a\nb".into() }, r#""a\nb" is not a valid name"#),
        (AddRole { role: CLIENT_ROLE.into() }, "exists already"),
        (RemoveRole { role: ADMIN_ROLE.into() }, "built in"),
        (PolicyChange::Grant { role: CLIENT_ROLE.into(), grant: Grant::Administer }, "built in"),
        (GrantRole { user: ada(), role: "x".into() }, "no role"),
        (RevokeRole { user: "bob".into(), role: ada() }, "does not have"),
        (Revoke { role: ada(), grant }, "exactly as it was given"),
        (AddToken { user: "bob".into(), hash: hash(1), expires_us: None }, "in use"),
    ];
    for (change, cause) in failures {
        let mut policy = with_ada();
        let error = apply(&mut policy, [AddUser { user: "bob".into() }, change]).unwrap_err();
        assert!(error.to_string().contains(cause) && policy == with_ada(), "{error}");
    }
}

#[test]
fn token_in_the_place_of_a_name_is_not_shown() {
    let secret = Token::from_bytes([0xab; 32]).expose();
    for change in [RemoveUser { user: secret.clone() }, RevokeToken { user: ada(), id: secret }] {
        let error = PolicyCall::new(1, vec![change.clone()]).unwrap_err();
        assert!(!format!("{change} {error} {error:?}").contains("abab"));
    }
}

#[test]
fn late_grant_reports_its_outcome_and_undoes_no_revocation() {
    let mut policy = with_ada();
    let grant = |id| PolicyUpdate {
        id,
        base: 1,
        changes: vec![GrantRole { user: ada(), role: ADMIN_ROLE.into() }],
    };
    assert_eq!(policy.apply(grant(7), NOW_US), Ok(2));
    apply(&mut policy, [RevokeRole { user: ada(), role: ADMIN_ROLE.into() }]).unwrap();
    assert_eq!(policy.apply(grant(7), NOW_US), Ok(2));
    assert_eq!(policy.apply(grant(8), NOW_US), Err(PolicyError::Conflict { number: 3 }));
    (0..1024).for_each(|_| assert!(apply(&mut policy, []).is_ok()));
    assert_eq!(policy.apply(grant(7), NOW_US), Err(PolicyError::OutcomeUnknown));
    assert!(!policy.user("ada").unwrap().roles.contains(ADMIN_ROLE));
}

#[test]
fn fork_with_a_higher_number_does_not_continue_a_policy() {
    let (mut committed, mut fork) = (with_ada(), with_ada());
    committed.apply(PolicyUpdate { id: 7, base: 1, changes: Vec::new() }, NOW_US).unwrap();
    (0..2).for_each(|_| assert!(apply(&mut fork, []).is_ok()));
    assert!(fork.continues(&with_ada()) && !fork.continues(&committed));
}

#[test]
fn full_policy_has_thousands_of_users_and_takes_revocations() {
    let mut policy = Policy::default();
    let tenants =
        |first: u16| (first..first + 170).flat_map(|it| tenant(&format!("service-{it}"), it));
    let error = (0..100).find_map(|batch| apply(&mut policy, tenants(170 * batch)).err());
    assert_eq!(error, Some(PolicyError::Limit(PolicyLimit::PolicyBytes)));
    assert!(policy.users().len() > 8_000);
    let keys = (0..1024).map(|it| PublicKeyHash::from_hex(&hash(it).to_hex()).unwrap());
    apply(&mut policy, keys.map(|key| RevokeCertificate { key })).unwrap();
    assert!(policy.to_bytes().len() > MAX_POLICY_BYTES);
}
