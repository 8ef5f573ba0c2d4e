//! Tests of IAM's parameters, pages, ARNs and XML.

use std::collections::BTreeMap;

use http::Request;
use http::request::Parts;

use super::{Elements, Entity, EntityKind, IamRequest, PolicyArn, Value, answer, error_answer, is_signed_for_iam};
use crate::error::ErrorCode::{InvalidInput, NoSuchEntity, NotImplemented, ValidationError};
use crate::error::S3Result;

fn head(method: &str, authorization: &str) -> Parts {
    let request = Request::builder().method(method).header("authorization", authorization);
    request.body(()).unwrap().into_parts().0
}

fn parse(form: &str) -> S3Result<IamRequest> {
    IamRequest::parse(
        &head("POST", ""),
        format!("Version=2010-05-08&Action={form}").as_bytes(),
    )
}

fn xml(result: Elements) -> String {
    String::from_utf8(answer("Test", result, "1").body().to_vec()).unwrap()
}

#[test]
fn the_signature_tells_iam_from_sts() {
    let signed = |credential: &str| {
        head(
            "POST",
            &format!("AWS4-HMAC-SHA256 Credential={credential}/aws4_request,"),
        )
    };
    assert!(is_signed_for_iam(&signed("key/20260102/us-east-1/iam")));
    assert!(!is_signed_for_iam(&signed("iam/20260102/iam/sts")));
}

#[test]
fn parameters_are_kept_or_refused() {
    for (form, code) in [
        ("CreateUser&UserName=ada&Path=/a/&Tags=", None),
        ("TagUser&UserName=ada&Tags=", None),
        ("ListUsers&MaxItems=1000&PathPrefix=/a", None),
        ("CreateRole&RoleName=a", Some(NotImplemented)),
        ("CreateUser&UserName=ada&PermissionsBoundary=a", Some(NotImplemented)),
        ("CreateGroup&GroupName=a&Tags.member.1.Key=a", Some(NotImplemented)),
        ("CreateUser&UserName.member.1=ada", Some(NotImplemented)),
        ("CreateUser", Some(ValidationError)),
        ("CreateUser&UserName=", Some(ValidationError)),
        ("CreateUser&UserName=a/b", Some(ValidationError)),
        ("CreateUser&UserName=a&UserName=b", Some(ValidationError)),
        ("CreateUser&UserName=a&Path=/a", Some(ValidationError)),
        ("TagUser&UserName=ada", Some(ValidationError)),
        ("TagUser&UserName=ada&Tags.member.1.Key=", Some(ValidationError)),
        ("TagUser&UserName=ada&Tags=a", Some(ValidationError)),
        ("ListUsers&MaxItems=0", Some(ValidationError)),
        ("ListPolicies&OnlyAttached=yes", Some(ValidationError)),
    ] {
        assert_eq!(parse(form).err().map(|error| error.code), code, "{form}");
    }
    assert!(IamRequest::parse(&head("GET", ""), b"Action=ListUsers").is_err());
}

#[test]
fn tags_are_added_and_removed() {
    let mut tags = BTreeMap::new();
    for form in [
        "TagUser&UserName=a&Tags.member.2.Value=x+y&Tags.member.1.Key=a&Tags.member.1.Value=&Tags.member.2.Key=b",
        "UntagUser&UserName=a&TagKeys.member.1=a&TagKeys.member.2=c",
    ] {
        parse(form).unwrap().edit_tags(&mut tags);
    }
    assert_eq!(tags, BTreeMap::from([("b".to_owned(), "x y".to_owned())]));
}

#[test]
fn a_page_continues_after_its_marker() {
    let rows = ["c", "a", "d", "b"].map(|name| (name.to_owned(), ()));
    let page = |form: &str| xml(parse(form).unwrap().page("L", &rows, &|name, _| Value::text(name)));
    let first = "<L><member>a</member><member>b</member></L><IsTruncated>true</IsTruncated><Marker>b</Marker>";
    assert!(page("ListUsers&MaxItems=2").contains(first));
    let last = "<L><member>c</member><member>d</member></L><IsTruncated>false</IsTruncated></TestResult>";
    assert!(page("ListUsers&MaxItems=2&Marker=b").contains(last));
}

#[test]
fn an_arn_names_the_policy_that_it_was_made_for() {
    for (arn, name, path) in [
        ("arn:aws:iam::000000000000:policy/a", "a", ""),
        ("arn:aws:iam::000000000000:policy/x/y/a", "a", "/x/y/"),
        (
            "arn:aws:iam::000000000000:policy/AmazonS3FullAccess",
            "AmazonS3FullAccess",
            "",
        ),
        ("arn:aws:iam::aws:policy/AmazonS3FullAccess", "full-access", ""),
        ("arn:aws:iam::aws:policy/readonly", "readonly", ""),
    ] {
        let parsed = PolicyArn::parse(arn).unwrap();
        assert_eq!((parsed.name, parsed.path), (name, path));
        assert!(xml(vec![("P", parsed.attached())]).contains(&format!("<PolicyArn>{arn}<")));
    }
    let code = |arn: &str| PolicyArn::parse(arn).err().map(|error| error.code);
    assert_eq!(code("arn:aws:iam::aws:policy/AdministratorAccess"), Some(NoSuchEntity));
    assert_eq!(code("arn:aws:iam::000000000000:user/a"), Some(InvalidInput));
}

#[test]
fn a_name_that_returns_has_another_id() {
    let tags = BTreeMap::new();
    let user = |stamp| Entity {
        kind: EntityKind::User,
        name: "ada",
        stamp,
        path: "/a/",
        tags: &tags,
        created_ms: 0,
    };
    assert!(xml(user(0).elements()).contains("<Arn>arn:aws:iam::000000000000:user/ada</Arn><Path>/a/</Path>"));
    assert_ne!(xml(user(0).elements()), xml(user(1).elements()));
}

#[test]
fn answers_escape_text_and_encode_documents() {
    let written = xml(vec![("T", Value::text("<&")), ("D", Value::document("{\"a\": \"+\"}"))]);
    assert!(written.contains("<T>&lt;&amp;</T><D>%7B%22a%22%3A%20%22%2B%22%7D</D>"));
    assert!(!xml(Vec::new()).contains("TestResult"));
    assert_eq!(error_answer(&NoSuchEntity.because("Gone."), "1").status(), 404);
}

/// Operators pass every check of IAM, so a `Deny` of a served action must end their operator rights, or it would have no effect.
#[test]
fn a_denial_of_any_served_action_unmakes_an_operator() {
    use crate::policy::{AccessPolicy, IdentityAction, Permission, PolicyHolder, PolicyRequest};
    let request = PolicyRequest {
        action: IdentityAction::Operate.name(),
        ..PolicyRequest::default()
    };
    for name in super::actions::ACTIONS.iter().map(|row| row.name) {
        let text = format!(r#"{{"Statement": {{"Effect": "Deny", "Action": "iam:{name}", "Resource": "*"}}}}"#);
        let policy = AccessPolicy::parse(&text, PolicyHolder::AccessKey).unwrap();
        assert_eq!(policy.identity_permission(&request), Permission::Denied, "{name}");
    }
}
