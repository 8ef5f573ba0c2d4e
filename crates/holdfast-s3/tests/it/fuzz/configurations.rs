//! A configuration that is accepted can be read again in both forms, and its rules keep their limits
//! for any request.

use holdfast_s3::configuration::BucketConfiguration;
use holdfast_s3::configuration::cors::CorsRules;
use holdfast_s3::configuration::encryption::BucketEncryption;
use holdfast_s3::configuration::lifecycle::LifecycleRules;
use holdfast_s3::configuration::notification::NotificationRules;
use holdfast_s3::configuration::quota::Quota;
use holdfast_s3::configuration::replication::ReplicationRules;
use holdfast_s3::configuration::website::Website;
use holdfast_s3::website;
use holdfast_s3::website::PageRequest;

use super::assert_well_formed;
use super::mutate::{Mutator, run};
use crate::reader::{endpoint, head};

const CORS: &str = r#"[{"AllowedOrigins": ["https://*.example.org"], "AllowedMethods": ["PUT"],
    "AllowedHeaders": ["x-amz-*"], "ExposeHeaders": ["ETag"], "MaxAgeSeconds": 5, "ID": "uploads of the shop"}]"#;
const REPLICATION: &str = r#"{"Role": "offsite", "Rules": [{"Status": "Enabled", "Priority": 1, "Filter": {"Prefix": "a"},
    "DeleteMarkerReplication": {"Status": "Enabled"}, "Destination": {"Bucket": "arn:aws:s3:::copy"}}]}"#;
const WEBSITE: &str = r#"{"IndexDocument": {"Suffix": "index.html"}, "ErrorDocument": {"Key": "the error page"},
    "RoutingRules": [{"Condition": {"KeyPrefixEquals": "old"}, "Redirect": {"ReplaceKeyPrefixWith": "", "HttpRedirectCode": "307"}}]}"#;
const LIFECYCLE: &str = r#"[{"ID": "old logs", "Status": "Enabled", "Expiration": {"Days": 30},
    "Filter": {"And": {"Prefix": "logs/", "Tags": [{"Key": "a", "Value": "b"}], "ObjectSizeLessThan": 99}}},
    {"Status": "Disabled", "Prefix": "", "Expiration": {"Date": "2030-01-31T00:00:00Z"},
    "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 7}}]"#;
const ENCRYPTION: &str = r#"[{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "photos"},
    "BucketKeyEnabled": true, "BlockedEncryptionTypes": {"EncryptionType": ["SSE-C"]}}]"#;
const NOTIFICATION: &str = r#"[{"QueueArn": "arn:aws:sqs:::thumbnails", "Events": ["s3:ObjectCreated:*"],
    "Filter": {"Key": {"FilterRules": [{"Name": "suffix", "Value": ".jpg"}]}}}]"#;

fn survives_storing<T: BucketConfiguration>(random: &mut Mutator, json: &str) -> bool {
    let (kind, xml) = (T::KIND, T::KIND.document_of(json).unwrap());
    let text = random.pick(&[json, &xml]);
    let Ok(stored) = kind.document_of(&String::from_utf8_lossy(&random.change(text))) else {
        return false;
    };
    assert_well_formed(&kind.response("box", Some(&stored)).unwrap());
    assert!(kind.parse(&stored).unwrap().is::<T>());
    let shown = kind.json_of(&stored).unwrap();
    assert_eq!(
        kind.json_of(&kind.document_of(&shown.to_string()).unwrap()).unwrap(),
        shown
    );
    true
}

fn parsed<T: BucketConfiguration>(json: &str) -> std::sync::Arc<T> {
    T::KIND
        .parse(&T::KIND.document_of(json).unwrap())
        .unwrap()
        .downcast()
        .unwrap()
}

#[test]
fn configurations() {
    run(|random| random.pick(&[documents as fn(&mut Mutator) -> bool, preflight, page])(random));
}

fn documents(random: &mut Mutator) -> bool {
    survives_storing::<CorsRules>(random, CORS)
        | survives_storing::<Website>(random, WEBSITE)
        | survives_storing::<LifecycleRules>(random, LIFECYCLE)
        | survives_storing::<BucketEncryption>(random, ENCRYPTION)
        | survives_storing::<NotificationRules>(random, NOTIFICATION)
        | survives_storing::<ReplicationRules>(random, REPLICATION)
        | survives_storing::<Quota>(random, r#"{"Bytes": 2000, "Objects": 3}"#)
}

fn preflight(random: &mut Mutator) -> bool {
    let request = "OPTIONS /box\norigin:https://shop.example.org\naccess-control-request-method:PUT\n\
        access-control-request-headers:x-amz-date, X-Amz-Meta-A";
    let allowed = head(random.change(request)).map(|head| parsed::<CorsRules>(CORS).response_headers(&head));
    let Some(Ok(headers)) = allowed else { return false };
    let origin = headers["access-control-allow-origin"].as_bytes();
    assert!(origin.starts_with(b"https://") && origin.ends_with(b".example.org"));
    true
}

fn page(random: &mut Mutator) -> bool {
    let target = random.change("old/a%20b/%3Cs%3E?c=d");
    let Some(head) = head([b"GET /", &target[..], b"\nhost:site"].concat()) else {
        return false;
    };
    let Ok(request) = PageRequest::parse(&head, &endpoint()) else {
        return false;
    };
    let site = parsed::<Website>(WEBSITE);
    if let Some(redirect) = site.route(&request, None) {
        assert!(
            redirect.headers()["location"]
                .to_str()
                .unwrap()
                .starts_with("http://site/")
        );
    }
    if site.folder_index(&request).is_some() {
        let redirect = request.redirect_to_folder();
        assert!(!matches!(redirect.headers()["location"].as_bytes()[1], b'/' | b'\\'));
    }
    let page = website::error_page(&Website::KIND.missing_in(&site.key_of(&request)), "0");
    assert!(!str::from_utf8(page.body()).unwrap().contains("<s>"));
    true
}
