//! `locate`: shows which nodes store an object and its chunks.

use clap::Args;
use holdfast_client::HfUri;
use holdfast_client::rest::RestClient;
use holdfast_client::types::cluster::NodeJson;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::{Printer, escape_control};
use serde_json::json;

use super::layout::witness::is_witness;

/// Show which nodes store an object, and which stand in for them
#[derive(Args, Debug)]
pub struct LocateArgs {
    /// The object, as hf://BUCKET/KEY
    pub uri: HfUri,
    /// Also show where each chunk of a large object is
    #[arg(long)]
    pub chunks: bool,
    #[command(flatten)]
    pub rest: RestArgs,
}

pub async fn run(args: LocateArgs, json: bool) -> Result<(), Failure> {
    args.uri.object()?;
    let rest = args.rest.client()?;
    let location = rest.locate_in_bucket(&args.uri).await?;
    let mut lines = vec![
        format!("position   {}", escape_control(&location.position)),
        format!("partition  {}", location.partition),
    ];
    // A key with a policy may locate an object but not read the members, and then gets no note on a witness.
    let cluster = if json { None } else { rest.cluster().await.ok() };
    for (at, node) in location.preference_list.iter().enumerate() {
        let role = if at < location.homes.into() { "home" } else { "stand-in" };
        let note = match &cluster {
            Some(cluster) if is_witness(&cluster.json()["members"], &node.id) => "  (witness: no home of chunks)",
            _ => "",
        };
        lines.push(format!("{role:9}  {}{note}", escape_control(&node.name)));
    }
    let is_coded = !location.codes.is_empty();
    if is_coded {
        let codes = location.codes.join(", ");
        lines.push(format!(
            "erasure    {}: --chunks shows the fragments of a large object",
            escape_control(&codes)
        ));
    }
    let mut out = Printer::new(json);
    out.lines(lines.join("\n"), || location.into_json())?;
    if args.chunks && is_coded {
        fragments(&rest, &args.uri, &mut out).await?;
    } else if args.chunks {
        chunks(&rest, &args.uri, &mut out).await?;
    }
    out.finish()
}

/// Prints where each chunk of an object is. A small object has none.
async fn chunks(rest: &RestClient, uri: &HfUri, out: &mut Printer) -> Result<(), Failure> {
    let mut from = 0;
    loop {
        let page = rest.read_plan(uri, from).await?;
        let name = |at: &usize| Some(page.nodes.get(*at)?.name.as_str());
        for part in &page.parts {
            let chunk_bytes = u64::from(part.chunk_bytes.max(1));
            for (index, homes) in part.homes.iter().enumerate() {
                let within = index as u64 * chunk_bytes;
                let (offset, bytes) = (part.offset + within, chunk_bytes.min(part.size.saturating_sub(within)));
                let homes: Vec<&str> = homes.iter().filter_map(name).collect();
                let text = format!("chunk at {offset:>14}  {:>10}  {}", show_bytes(bytes), homes.join(" "));
                out.line(text, || json!({ "offset": offset, "bytes": bytes, "homes": homes }))?;
            }
        }
        match page.next.filter(|next| *next > from) {
            Some(next) => from = next,
            None => return Ok(()),
        }
    }
}

/// Like [`chunks`] for a coded bucket, whose read plans name only the members that a reader should ask.
async fn fragments(rest: &RestClient, uri: &HfUri, out: &mut Printer) -> Result<(), Failure> {
    let name = |node: &NodeJson| node.name.clone();
    let (mut from, mut offset) = (0, 0_u64);
    loop {
        let page = rest.chunk_locations(uri, from).await?;
        for chunk in &page.chunks {
            let homes = Vec::from_iter(chunk.homes.iter().flatten().map(name));
            let slots = Vec::from_iter(chunk.fragments.iter().flatten().map(|home| home.as_ref().map(name)));
            let places = match &chunk.erasure {
                Some(code) => {
                    let slots = Vec::from_iter(slots.iter().map(|home| home.as_deref().unwrap_or("(empty)")));
                    format!("{code:6}  {}", slots.join(" "))
                }
                None => format!("copies  {}", homes.join(" ")),
            };
            let (bytes, places) = (chunk.bytes, escape_control(&places));
            let text = format!("chunk at {offset:>14}  {:>10}  {places}", show_bytes(bytes));
            out.line(text, || {
                json!({ "offset": offset, "bytes": bytes, "homes": homes, "erasure": chunk.erasure, "fragments": slots })
            })?;
            offset = offset.saturating_add(bytes);
        }
        match page.next.filter(|next| *next > from) {
            Some(next) => from = next,
            None => return Ok(()),
        }
    }
}
