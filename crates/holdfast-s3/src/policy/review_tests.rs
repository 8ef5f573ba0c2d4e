//! What is accepted, warned about or refused when a policy is set, and what a stored one may be.

use serde_json::{Value, json};

use super::Permission::{Allowed, Unstated};
use super::ready_made::{KeyRight, KeyScope, public_read};
use super::tests::{BUCKET, document, get, policy};
use super::{AccessPolicy, PolicyHolder};

const KEY: PolicyHolder<'_> = PolicyHolder::AccessKey;

fn of_key(mut change: Value) -> String {
    change["Principal"] = Value::Null;
    document(&[change])
}

fn when(action: &str, operator: &str, key: &str, value: &str) -> Value {
    json!({"Effect": "Deny", "Action": action, "Condition": {operator: {key: value}}})
}

#[test]
fn what_cannot_do_what_it_says_is_refused_but_still_loads() {
    let deny_on = |resource| json!({"Effect": "Deny", "Resource": format!("arn:aws:s3:::{resource}")});
    for (change, named) in [
        (
            when("s3:PutObject", "StringEquals", "s3:ExistingObjectTag/sealed", "on"),
            "none of the actions",
        ),
        (when("s3:GetObject", "StringLike", "s3:prefix", "a/*"), "s3:ListBucket"),
        (
            when("s3:Delete*", "StringEquals", "s3:x-amz-acl", "private"),
            "s3:PutObject",
        ),
        (when("*", "DateGreaterThan", "aws:CurrentTime", "2090"), "2090-01-01"),
        (when("*", "DateGreaterThan", "aws:CurrentTime", "20900101"), "seconds"),
        (when("*", "StringEquals", "aws:SourceIp", "10.0.0.0/8"), "IpAddress"),
        (when("*", "Bool", "aws:Referer", "true"), "StringEquals"),
        (when("*", "StringEquals", "s3:x-amz-acl", "public"), "public-read"),
        (when("*", "StringEquals", "aws:SecureTransport", "False"), "true, false"),
        (
            when("*", "ArnLike", "aws:PrincipalArn", "arn:aws:sts::1:assumed-role/ci/*"),
            "role/ROLE",
        ),
        (when("*", "StringEquals", "aws:PrincipalArn", "bob"), "user/NAME"),
        (deny_on(" photos/*"), "no bucket can have that name"),
        (deny_on("Photos/*"), "no bucket can have that name"),
        (deny_on("my_photos*"), "no bucket can have that name"),
        (
            json!({"Resource": null, "NotResource": "arn:aws:s3:::/photos"}),
            "no bucket",
        ),
    ] {
        let text = of_key(change);
        let message = AccessPolicy::parse(&text, KEY).unwrap_err().message;
        assert!(message.contains(named), "{message}");
        let stored = AccessPolicy::stored(&text, KEY).unwrap();
        assert!(stored.warnings()[0].contains(named), "{text}");
    }
}

#[test]
fn what_grants_less_or_more_than_it_seems_is_warned_about() {
    let prefix = json!({"Action": "s3:GetObject", "Condition": {"StringLike": {"s3:prefix": "a*"}}});
    assert!(policy(std::slice::from_ref(&prefix)).is_err());
    for (change, is_of_key, named) in [
        (prefix, true, "none of the actions"),
        (
            json!({"Action": ["s3:HeadBucket", "s3:GetObject"]}),
            true,
            "s3:ListBucket",
        ),
        (json!({"Action": "s3:HeadObject"}), true, "s3:GetObject"),
        (json!({"Resource": "arn:aws:s3:::Photos/*"}), true, "no bucket"),
        (
            json!({"Effect": "Deny", "Action": "kms:ScheduleKeyDeletion"}),
            true,
            "neither allow nor deny",
        ),
        (
            json!({"Effect": "Deny", "Action": "s3:GetObjectAttributes"}),
            false,
            "stops nothing",
        ),
        (
            when("s3:*", "StringEquals", "s3:ExistingObjectTag/a", "b"),
            false,
            "s3:PutObject, s3:DeleteObject",
        ),
        (when("*", "StringEquals", "aws:Referer", "a*"), false, "StringLike"),
        (
            when("*", "StringNotEquals", "aws:PrincipalAccount", "111122223333"),
            false,
            "000000000000",
        ),
        (when("*", "NumericGreaterThan", "s3:signatureAge", "1"), false, "SigV2"),
        (
            when("s3:PutObject", "Null", "s3:object-lock-event-hold", "true"),
            false,
            "event holds",
        ),
        (json!({"Principal": {"AWS": "111122223333"}}), false, "grants nothing"),
        (json!({"Action": "s3:PutObject"}), false, "every access key"),
    ] {
        let parsed = if is_of_key {
            AccessPolicy::parse(&of_key(change), KEY)
        } else {
            policy(&[change])
        };
        let warnings = parsed.unwrap().warnings();
        assert!(
            warnings.len() == 1 && warnings[0].contains(named),
            "{named}: {warnings:?}"
        );
    }
}

#[test]
fn a_restriction_by_what_no_client_has_is_unenforceable() {
    let tag = "aws:PrincipalTag/kind";
    let allow_when = |operator: &str| json!({"Condition": {operator: {tag: "a"}}});
    let on_tag = |effect: &str| json!({"Effect": effect, "Resource": "arn:aws:s3:::photos/${aws:PrincipalTag/kind}/*"});
    for (change, is_enforceable) in [
        (when("s3:*", "StringEquals", tag, "a"), false),
        (when("s3:*", "StringNotEquals", tag, "a"), true),
        (allow_when("StringEquals"), true),
        (allow_when("StringNotEquals"), false),
        (on_tag("Allow"), true),
        (on_tag("Deny"), false),
        (when("s3:*", "StringLike", "aws:userid", "AROAEXAMPLE:*"), false),
        (when("s3:*", "StringLike", "aws:userid", "AIDA*"), false),
        (when("s3:*", "StringLike", "aws:userid", "AIDAN"), true),
    ] {
        let text = of_key(change);
        let policy = AccessPolicy::parse(&text, KEY).unwrap();
        assert_eq!(
            policy.require_enforceable(&text, None).is_ok(),
            is_enforceable,
            "{text}"
        );
    }
}

#[test]
fn ready_made_policies_have_no_warning_and_suit_every_release() {
    for (rights, prefix) in [
        (vec![KeyRight::Read, KeyRight::Write], "a*/"),
        (vec![KeyRight::Admin], ""),
    ] {
        let scope = KeyScope {
            rights,
            buckets: vec!["photos".into()],
            prefix: prefix.into(),
            until_s: Some(90_000),
        };
        for (text, holder) in [(scope.policy(), KEY), (public_read("photos", prefix), BUCKET)] {
            let policy = AccessPolicy::parse(&text.unwrap(), holder).unwrap();
            assert!(policy.warnings().is_empty(), "{policy:?}");
        }
    }
}

#[test]
fn policies_for_aws_load() {
    let tagged = json!({"StringEquals": {"ec2:CreateAction": "CreateVolume", "aws:RequestTag/a": "b"}});
    for (change, expected) in [
        (
            json!({"Action": ["ec2:DescribeVolumes", "ec2:Create*"], "Condition": tagged}),
            Unstated,
        ),
        (
            json!({"Action": "kms:Decrypt", "Resource": "arn:aws:kms:*:1:key/*"}),
            Unstated,
        ),
        (json!({"Action": ["s3:*", "s3-object-lambda:*"]}), Allowed),
        (
            json!({"Action": ["s3:GetObject", "kms:Decrypt"], "Resource": ["arn:aws:s3:::photos/*", "arn:aws:kms:*"]}),
            Allowed,
        ),
        (json!({"Effect": "Deny", "Resource": "arn:aws:ec2:*:*:*"}), Unstated),
        (
            json!({"Effect": "Deny", "Condition": {"StringEquals": {"ec2:Region": "a"}}}),
            Unstated,
        ),
        (
            json!({"Action": null, "NotAction": ["iam:*", "organizations:*"]}),
            Allowed,
        ),
        (json!({"Action": "s3:CreateAccessPoint"}), Unstated),
        (
            json!({"Action": "s3:Get*", "Resource": "arn:aws:s3:*:*:accesspoint/*"}),
            Unstated,
        ),
        (json!({"Action": "admin:*", "Resource": null}), Unstated),
        (json!({"Resource": "arn:aws-us-gov:s3:::photos/*"}), Allowed),
        (json!({"Resource": "arn:*:s3:*"}), Allowed),
        (json!({"Resource": "arn:aws:s3:::photos/${aws:username, 'a'}"}), Allowed),
        (
            json!({"NotAction": [], "NotResource": [], "Sid": "", "Condition": {}}),
            Allowed,
        ),
        (
            json!({"Condition": {"NumericLessThan": {"aws:EpochTime": 0.5}}}),
            Unstated,
        ),
        (
            json!({"Condition": {"DateLessThan": {"aws:CurrentTime": "2030-01"}}}),
            Allowed,
        ),
        (json!({"Condition": {"Null": {"s3:TlsVersion": true}}}), Allowed),
        (
            json!({"Condition": {"StringEqualsIgnoreCase": {"aws:userid": "${aws:userid}"}}}),
            Allowed,
        ),
    ] {
        let text = of_key(change);
        let policy = AccessPolicy::parse(&text, KEY).unwrap();
        assert_eq!(policy.permission(&get("photos/a")), expected, "{text}");
    }
    let exported = of_key(json!({})).replacen('{', r#"{"ID": "","#, 1);
    assert!(AccessPolicy::parse(&exported, KEY).is_ok());
    let only_s3 = of_key(json!({"Effect": "Deny", "Action": null, "NotAction": "s3:*"}));
    assert!(AccessPolicy::parse(&only_s3, KEY).is_ok());
}

#[test]
fn a_mistake_is_not_taken_for_another_service() {
    let deny = |action, resource| json!({"Effect": "Deny", "Action": action, "Resource": resource});
    for (change, named) in [
        (deny("s3:HeadObject", "*"), "s3:GetObject"),
        (
            json!({"Action": null, "NotAction": "s3:DeleteObjects"}),
            "s3:DeleteObject",
        ),
        (json!({"Action": "s3:GetObjekt"}), "s3:GetObjekt"),
        (deny("DeleteObject", "*"), "no action"),
        (deny(" s3:DeleteObject", "*"), "no action"),
        (deny("s3:DeleteObject", "arn:aws:s4:::photos/*"), "arn:aws:s3:::"),
        (deny("*", "arn:aws:S3:::photos/*"), "arn:aws:s3:::"),
        (deny("*", "arn:aws:s3:eu-1::photos/*"), "arn:aws:s3:::"),
        (deny("*", "arn:aws:s3::photos/*"), "arn:aws:s3:::"),
        (deny("*", "arn"), "arn:aws:s3:::"),
        (json!({"Action": []}), "Action is missing or empty"),
        (when("s3:*", "StringEquals", "s4:prefix", "a"), "unknown"),
        (
            when("*", "StringEquals", "aws:PrincipalOrgID", "a"),
            "aws:PrincipalAccount",
        ),
        (when("*", "NumericEquals", "s3:TlsVersion", "NaN"), "a number"),
        (
            when("*", "StringEquals", "aws:Referer", "${aws:username, a}"),
            "'guest'",
        ),
    ] {
        let message = AccessPolicy::parse(&of_key(change), KEY).unwrap_err().message;
        assert!(message.contains(named), "{named}: {message}");
    }
}

#[test]
fn a_policy_is_public_however_it_admits_strangers() {
    let from = |networks: Vec<String>| json!({"Condition": {"IpAddress": {"aws:SourceIp": networks}}});
    let network = |first: u16| format!("{first}.0.0.0/8");
    let equals = |key: &str, value: &str| json!({"Condition": {"StringEquals": {key: value}}});
    for (statements, is_public) in [
        (vec![from((0..256).map(network).collect())], true),
        ((1..9).map(|first| from(vec![network(first)])).collect(), true),
        (vec![from(vec![network(10), network(100)]); 9], false),
        (vec![equals("aws:userid", "anonymous")], true),
        (vec![equals("aws:PrincipalAccount", "anonymous")], true),
        (vec![equals("aws:PrincipalAccount", "000000000000")], false),
        (vec![equals("jwt:groups", "staff")], false),
    ] {
        assert_eq!(policy(&statements).unwrap().is_public(), is_public, "{}", statements[0]);
    }
}
