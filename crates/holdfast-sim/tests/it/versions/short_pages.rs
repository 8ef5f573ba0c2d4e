//! A listing makes progress through more deleted keys than it can walk within its deadline (rule Q4).

use holdfast_core::node::Input;
use holdfast_core::registry::system_settings;
use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::ids::RequestId;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::registry_change::{BucketDeletion, DeleteBucketFault};
use holdfast_core::wire::request::{Answer, ClientRequest, List, ListScope, Listed, ReadFault, Request};

use crate::one_key::{bucket, four_nodes, must_put, register_bucket, roles};
use crate::planted::holds_only_without;
use crate::small_cluster::SmallCluster;
use crate::versions::listings::{at_key, line_of};
use crate::versions::requests::{marker, settings_of, under, version};

/// The keys are long, so a fetch covers only about 240 of them.
const DELETED_KEYS: u32 = 1_200;
const FETCH_MS: u64 = 100;
const DEADLINE_MS: u32 = 350;

/// The only objects, `folder/live` and `last`, follow many markers or tombstones in `folder/`.
fn behind_deleted_keys(versioning: Versioning) -> SmallCluster {
    let (mut cluster, [a, ..]) = four_nodes(None);
    register_bucket(&mut cluster, "bucket", settings_of(versioning));
    let deleted = (0..DELETED_KEYS).map(|number| (format!("folder/{number:01000}"), marker()));
    let live = ["folder/live", "last"].map(|name| (name.to_owned(), version("1")));
    for (id, (name, put)) in (1_000..).zip(deleted.chain(live)) {
        must_put(&mut cluster, id, a, at_key(&name, under(versioning, put)));
    }
    cluster
}

/// Makes a request with a short deadline, while each fetch of a listing takes [`FETCH_MS`].
fn ask_slowly(cluster: &mut SmallCluster, id: u128, what: Request) -> Answer {
    let questions = |_, _, message: &Message| matches!(message, Message::List { .. });
    let request = ClientRequest {
        request: RequestId(id),
        deadline_ms: DEADLINE_MS,
        what,
    };
    cluster.delay(questions);
    cluster.feed(roles()[0], Input::Client(ClientToken(1), request));
    loop {
        cluster.pass_whole_ms(FETCH_MS);
        cluster.delay(|_, _, message| matches!(message, Message::ListReply { .. }));
        cluster.deliver_delayed();
        cluster.delay(questions);
        cluster.deliver_delayed();
        if let Some(answer) = cluster.answers().pop() {
            return answer;
        }
    }
}

fn first_page(versioning: Versioning, delimiter: &str, allows_short_page: bool) -> List {
    List {
        settings: settings_of(versioning),
        prefix: String::new(),
        delimiter: delimiter.to_owned(),
        after: String::new(),
        count_max: 1_000,
        what: Listed::Objects,
        scope: ListScope {
            allows_short_page,
            ..ListScope::default()
        },
    }
}

#[test]
fn hard_disk_figure_every_page_makes_progress() {
    let mut pages = 0;
    for versioning in [Versioning::Enabled, Versioning::Off] {
        let mut cluster = behind_deleted_keys(versioning);
        let full = ask_slowly(&mut cluster, 0, Request::List(first_page(versioning, "", false)));
        assert!(
            matches!(full, Answer::ReadFailed(ReadFault::TimedOut { .. })),
            "{full:?}"
        );
        for (delimiter, first) in [("", "folder/live=1"), ("/", "folder/")] {
            for request in [Request::List, Request::WholeList] {
                let (mut list, mut lines, mut has_more) = (first_page(versioning, delimiter, true), Vec::new(), true);
                while has_more {
                    let page = match ask_slowly(&mut cluster, 0, request(list.clone())) {
                        Answer::Page(page) | Answer::WholePage(page, _) => page,
                        other => panic!("{other:?}"),
                    };
                    assert!(!page.entries.is_empty() || page.next.as_ref().is_none_or(|next| *next > list.after));
                    lines.extend(page.entries.iter().map(line_of));
                    (pages, has_more) = (pages + 1, list.continue_after(&page));
                }
                assert_eq!(lines, [first, "last=1"]);
            }
        }
    }
    println!(
        "figure: listing | pages without progress behind {DELETED_KEYS} deleted keys, with a short deadline | 0 | at most 0 | \
         {pages} short pages; a full page times out"
    );
}

#[test]
fn a_plain_marker_lists_the_folder_in_which_a_page_has_ended() {
    let (mut cluster, mut list) = (
        behind_deleted_keys(Versioning::Enabled),
        first_page(Versioning::Enabled, "/", true),
    );
    let short = ask_slowly(&mut cluster, 0, Request::List(list.clone()));
    assert!(matches!(short, Answer::Page(page) if page.entries.is_empty() && list.continue_after(&page)));
    list.after = list
        .marker_before_group(&list.after)
        .expect("the page ends in a folder");
    list.scope = ListScope::default();
    cluster.end_delays();
    let rest = cluster.ask(roles()[0], Request::List(list));
    assert!(matches!(rest, Answer::Page(page) if page.entries.iter().map(line_of).eq(["folder/", "last=1"])));
}

#[test]
fn a_bucket_with_objects_behind_an_empty_page_is_not_deleted() {
    let setting = |fault| (behind_deleted_keys(Versioning::Off), fault);
    holds_only_without(Planted::ShortPageLooksEmpty, setting, |cluster, fault| {
        let full = bucket("bucket", settings_of(Versioning::Off));
        let mut deletion = BucketDeletion::new(system_settings(4), full).with_planted(fault);
        let result = (10..40).find_map(|id| {
            let answer = ask_slowly(cluster, id, deletion.request());
            deletion.answered(answer)
        });
        result.expect("the deletion ends") == Err(DeleteBucketFault::NotEmpty)
    });
}
