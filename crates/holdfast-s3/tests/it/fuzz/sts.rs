//! Changed requests of the Security Token Service.

use holdfast_s3::policy::dialect::Dialect::{Aws, Minio};
use holdfast_s3::policy::{AccessPolicy, PolicyHolder};
use holdfast_s3::response;
use holdfast_s3::sts::{DURATION_S_MAX, StsRequest, denials_in, is_name, session_policy};

use super::assert_well_formed;
use super::mutate::run;
use crate::reader::head;

#[test]
fn requests() {
    run(|random| {
        let form = random.pick(&[
            "Action=GetSessionToken&Version=2011-06-15&DurationSeconds=900",
            "Action=AssumeRoleWithWebIdentity&WebIdentityToken=a.b.c%0A&RoleArn=arn%3Aaws%3Aiam%3A%3A%3Arole/a/b",
            r#"Action=AssumeRole&RoleSessionName=a&Policy={"Statement":+{"Effect":"Deny","Action":"*","Resource":"*"}}"#,
        ]);
        let outcome = StsRequest::parse(&head("POST /").unwrap(), &random.change(form));
        match &outcome {
            Ok(request) => {
                assert!((1..=DURATION_S_MAX).contains(&request.duration_s));
                assert!(request.role.as_deref().is_none_or(is_name));
                for dialects in [&[Aws][..], &[Minio], &[Aws, Minio]] {
                    match request.policy.as_deref().map(|text| session_policy(text, dialects)) {
                        Some(Ok(policy)) => {
                            AccessPolicy::parse(&denials_in(&policy).unwrap(), PolicyHolder::AccessKey).unwrap();
                        }
                        Some(Err(error)) => assert_well_formed(&response::sts::error(&error, "0")),
                        None => {}
                    }
                }
            }
            Err(error) => assert_well_formed(&response::sts::error(error, "0")),
        }
        outcome.is_ok()
    });
}
