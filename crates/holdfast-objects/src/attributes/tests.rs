//! The stored bytes of attributes. Earlier releases wrote them, so no literal here may change.

use holdfast_core::types::content::Content;
use holdfast_core::types::ids::{ActorId, Dot, RequestId, Tick};
use holdfast_core::types::record::Sibling;
use holdfast_core::wire::request::ReadFault;
use holdfast_s3::model::acl::{Acl, Grantee};
use holdfast_s3::model::encryption::Encryption;
use holdfast_s3::model::tags::Tags;

use super::{Attributes, KeyRecipe, KeySource, MutableAttribute, SideEntries, StoredHeaders, add};

fn pairs(pairs: &[(&str, &str)]) -> StoredHeaders {
    pairs
        .iter()
        .map(|&(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

fn tags(all: &[(&str, &str)]) -> Tags {
    Tags(pairs(all).into_iter().collect())
}

fn sibling(number: u64, headers: StoredHeaders) -> Sibling {
    Sibling {
        dot: Dot {
            actor: ActorId(0xa),
            life: Tick(1),
            tick: Tick(number),
        },
        request: RequestId(number.into()),
        content: Content {
            etag: format!("etag{number}"),
            headers,
            ..Content::deletion()
        },
    }
}

#[test]
fn tags_and_acl_are_sorted_in_among_the_headers() {
    let tags = tags(&[("b", "x y"), ("a", "é=")]);
    let acl = Acl::stored(Some("bob FULL_CONTROL=bob READ=~"));
    assert_eq!(acl.owner, Grantee::Id("bob".into()));
    let mut headers = pairs(&[("content-type", "text/plain"), ("x-amz-meta-a", "1")]);
    add(&mut headers, &tags).unwrap();
    add(&mut headers, &acl).unwrap();
    let stored = [
        ("content-type", "text/plain"),
        ("holdfast-acl", "bob FULL_CONTROL=bob READ=~"),
        ("holdfast-tags", "a=é%3D&b=x%20y"),
        ("x-amz-meta-a", "1"),
    ];
    assert_eq!(headers, pairs(&stored));
    let attributes = Attributes::new(&headers);
    assert_eq!(attributes.get::<Tags>(), tags);
    assert_eq!((attributes.get::<Acl>(), attributes.owner()), (acl, Some("bob")));
}

#[test]
fn an_object_without_attributes_has_the_defaults() {
    let plain = Attributes::new(&[]);
    assert_eq!((plain.get::<Tags>(), plain.owner()), (Tags::default(), None));
    assert!(plain.get::<Acl>().is_private());
    assert_eq!(plain.seal(), Ok(None));
}

#[test]
fn a_seal_holds_the_recipe_and_the_check() {
    let (recipe, check) = (KeyRecipe::new(7, 0xabc, "e30="), blake3::Hash::from_bytes([0x11; 32]));
    let named = Encryption::NamedKey {
        id: "k".into(),
        context: String::new(),
    };
    let headers = recipe.headers(&named, check);
    let stored = [
        ("x-amz-server-side-encryption", "aws:kms"),
        ("x-amz-server-side-encryption-aws-kms-key-id", "k"),
        (
            "holdfast-sealed",
            "1 7 00000000000000000000000000000abc e30= \
             1111111111111111111111111111111111111111111111111111111111111111",
        ),
    ];
    assert_eq!(headers, pairs(&stored));
    let attributes = Attributes::new(&headers);
    let seal = attributes.seal().unwrap().unwrap();
    assert_eq!((seal.recipe, seal.check), (recipe, Some(check)));
    assert_eq!(attributes.key_source(), KeySource::Named("k"));
    let of_later_release = pairs(&[("holdfast-sealed", "2 7 salt check")]);
    assert_eq!(Attributes::new(&of_later_release).seal(), Err(ReadFault::Damaged));
}

#[test]
fn a_side_record_has_a_line_for_each_changed_sibling() {
    const FIRST: &str =
        "00000000000000000000000000000001/etag1 000000000000000a-0000000000000001-0000000000000001 a=3\n";
    const SECOND: &str = "00000000000000000000000000000002/etag2 000000000000000a-0000000000000001-0000000000000002 \n";
    assert_eq!([Tags::FIELD, Acl::FIELD], ["tags", "acl"]);
    let [first, second, third] = [1, 2, 3].map(|number| sibling(number, pairs(&[("holdfast-tags", "a=1")])));
    let entries = SideEntries::decode([SECOND, FIRST].concat().as_bytes()).unwrap();
    let values = [&first, &second, &third].map(|sibling| entries.value_of::<Tags>(sibling));
    assert_eq!(values, [tags(&[("a", "3")]), Tags::default(), tags(&[("a", "1")])]);
}
