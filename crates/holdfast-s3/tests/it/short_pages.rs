//! Tests the continuation markers of an empty, truncated page. A listing returns one if it times out while it skips
//! delete markers.

use holdfast_s3::operation::S3Operation;
use holdfast_s3::operation::listings::ObjectsQuery;
use holdfast_s3::response::Account;
use holdfast_s3::response::listings::{ListingPage, objects};

use crate::reader::{read, signed};

fn query(parameters: &str) -> ObjectsQuery {
    let head = signed(format!("GET /box?{parameters}")).unwrap();
    let S3Operation::ListObjects(query) = read(head, b"", 1).unwrap().1 else {
        panic!("{parameters} asks for no listing");
    };
    query
}

#[test]
fn an_empty_page_tells_each_kind_of_listing_where_to_go_on() {
    let account = Account {
        id: "id".to_owned(),
        user: None,
        region: "us-east-1".to_owned(),
    };
    let page = ListingPage {
        entries: Vec::new(),
        prefixes: Vec::new(),
        next: Some("reached"),
    };
    for (kind, element, parameter) in [
        ("prefix=", "NextMarker", "marker"),
        ("list-type=2", "NextContinuationToken", "continuation-token"),
        ("versions", "NextKeyMarker", "key-marker"),
    ] {
        let response = objects(&account, "box", &query(kind), &page, None);
        let tree = roxmltree::Document::parse(str::from_utf8(response.body()).unwrap()).unwrap();
        let text = |name: &str| tree.descendants().find(|node| node.has_tag_name(name))?.text();
        assert_eq!(text("IsTruncated"), Some("true"), "{kind}");
        let marker = text(element).unwrap().replace('=', "%3D");
        assert_eq!(query(&format!("{kind}&{parameter}={marker}")).page.after, "reached");
    }
}
