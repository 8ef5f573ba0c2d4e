//! `undelete`: brings deleted objects back, by removing the delete markers that hide them.

use clap::Args;
use futures_util::{StreamExt, stream};
use holdfast_client::HfUri;
use holdfast_client::rest::{KeySelection, RestAnswer, RestClient};
use holdfast_client::types::versions::Undeleted;
use holdfast_terminal::connection::{RestUrlArgs, S3Args};
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::print::Printer;

use crate::commands::versions::selection::{KeyTree, VersionPages, counted};

/// The number of concurrent requests, which is high enough that the nodes can batch their disk syncs.
const PARALLEL: usize = 16;

/// Bring back deleted objects of a versioned bucket
#[derive(Args, Debug)]
pub struct UndeleteArgs {
    /// The object, as hf://BUCKET/KEY. With -r, also hf://BUCKET/FOLDER or hf://BUCKET
    #[arg(required = true, value_name = "URI")]
    pub uris: Vec<HfUri>,
    /// Bring back everything below KEY/, whenever it was deleted. `holdfast rewind` takes a time
    #[arg(short, long)]
    pub recursive: bool,
    #[command(flatten)]
    pub s3: S3Args,
    #[command(flatten)]
    pub rest: RestUrlArgs,
}

pub async fn run(args: UndeleteArgs, json: bool) -> Result<(), Failure> {
    let rest = args.rest.client(&args.s3)?.needing_present();
    let mut out = Printer::for_changes(json);
    let mut count = 0;
    let mut print = |answer: RestAnswer<Undeleted>| {
        let uri = HfUri::new(&answer.bucket, &answer.key);
        let text = if answer.markers_removed == 0 && !answer.copied {
            format!("{uri} is not deleted")
        } else {
            count += 1;
            format!("undeleted {uri}")
        };
        out.line(text, || answer.into_json())
    };
    let work = async {
        for uri in &args.uris {
            if args.recursive {
                undelete_tree(&rest, uri, &mut print).await?;
            } else {
                uri.object()?;
                match rest.undelete(uri).await {
                    Err(failure) if failure.has_code("no_such_object") => return Err(not_an_object(&rest, uri).await),
                    answer => print(answer?)?,
                }
            }
        }
        Ok::<_, Failure>(())
    };
    match work.await {
        Err(failure) if count > 0 => {
            Err(failure.changes(Changes::Partial(format!("{} came back", counted(count, "object")))))
        }
        done => done.and_then(|()| out.finish()),
    }
}

async fn undelete_tree(
    rest: &RestClient,
    uri: &HfUri,
    print: &mut impl FnMut(RestAnswer<Undeleted>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut is_any = false;
    for keys in KeyTree::of(rest, uri).await.selections() {
        let mut pages = VersionPages::new(rest, &uri.bucket, keys);
        while let Some(page) = pages.next().await? {
            let deleted = page.versions.iter().filter(|one| one.latest && one.delete_marker);
            let requests = deleted.map(|marker| async { rest.undelete(&uri.with_key(&marker.key)).await });
            let mut answers = stream::iter(requests).buffered(PARALLEL);
            while let Some(answer) = answers.next().await {
                match answer {
                    // Skips a delete marker that hides nothing: its versions have expired, or never existed.
                    Err(failure) if failure.has_code("no_such_object") => {}
                    answer => {
                        is_any = true;
                        print(answer?)?;
                    }
                }
            }
        }
    }
    if is_any {
        return Ok(());
    }
    Err(nothing_left(uri))
}

/// The failure for a key without versions, which may be the name of a folder.
async fn not_an_object(rest: &RestClient, uri: &HfUri) -> Failure {
    let folder = format!("{}/", uri.key.trim_end_matches('/'));
    match rest.versions(&uri.bucket, KeySelection::Prefix(&folder), None).await {
        Ok(page) if !page.versions.is_empty() => nothing_left(uri).with_advice(format!(
            "it is a folder, which needs -r: `holdfast undelete -r {}`",
            uri.quoted()
        )),
        _ => nothing_left(uri),
    }
}

fn nothing_left(uri: &HfUri) -> Failure {
    Failure::new(
        format!("{uri} has no deleted version that could come back"),
        format!(
            "see what is left with `holdfast ls --versions -r {}`. What has no version there comes back only from a backup",
            uri.quoted()
        ),
    )
    .exit(Exit::NotFound)
}
