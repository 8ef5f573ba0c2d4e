//! The commands that change the layout: each shows a preview, asks, applies, and waits.

mod erasure;
mod member_rows;
mod output;
pub mod recover;
mod refusal;
mod wait;
pub mod witness;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use holdfast_client::field;
use holdfast_client::rest::{RestAnswer, RestClient};
use holdfast_client::types::layout::{
    ChangePhase, ChangePreviewed, ChangeRequest, DEFAULT_COPIES_KEY, LayoutStatus, MemberReplacement, MemberShare,
    MemberUpdate, PreviewedBucket, PreviewedMember,
};
use holdfast_client::types::zones::{ChangeWithZones, SECOND_ZONE_WORDS, ZoneTuning};
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Changes, Failure};
use holdfast_terminal::input::arguments::{OFF, bucket_name, or_off};
use holdfast_terminal::input::byte_size::ByteSize;
use holdfast_terminal::input::duration;
use holdfast_terminal::print::Printer;
use serde_json::json;

/// How often a layout change is previewed at most, when another running change keeps making the preview outdated.
const PREVIEWS_MAX: u32 = 4;

#[derive(Subcommand, Debug)]
pub enum LayoutCommand {
    /// Show the role and share of each member, and how far a change is
    Layout {
        /// Wait until all data have moved
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Give nodes that have joined their share of the data
    Add {
        /// Names or ids of spares, or host:NAME for all spares of a host
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Move all data off running members, which then leave the cluster and stop
    Drain {
        /// Names or ids of the members, or host:NAME for all disks of a host
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Let a spare take the place of a member, dead or alive. Without names, the same as `holdfast recover`
    Replace {
        /// Name or id of the member that leaves, or host:NAME for all disks of a host
        old: Option<String>,
        /// Name or id of the spare, or host:NAME. Without it, the cluster chooses among its spares
        new: Option<String>,
        /// Further pairs of OLD and NEW. Replace several dead members in one command, because each waits for the others
        #[arg(value_name = "MORE")]
        more: Vec<String>,
        #[command(flatten)]
        last_resort: LastResortArgs,
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Remove dead members, and restore their copies on the others
    Remove {
        /// Names or ids of the members, or host:NAME for all disks of a host
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        /// Also drain this running member in the same change, such as the witness beside a lost server
        #[arg(long, value_name = "NAME")]
        drain: Vec<String>,
        #[command(flatten)]
        last_resort: LastResortArgs,
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Change the zone or capacity of members, or whether one is the witness
    Set {
        /// Names or ids of the members, or host:NAME for all disks of a host
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        /// Copies are spread over zones
        #[arg(long, required_unless_present_any = ["capacity", "witness"])]
        zone: Option<String>,
        /// A member's share is proportional to this, for example 4TB
        #[arg(long, value_name = "SIZE")]
        capacity: Option<ByteSize>,
        /// on: the member keeps all records and its vote, but no large objects. off: a witness becomes a full member
        #[arg(long, value_name = "STATE", value_parser = on_or_off())]
        witness: Option<bool>,
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Change how many copies a bucket keeps of each object
    Copies {
        /// The bucket, as BUCKET or hf://BUCKET
        #[arg(value_parser = bucket_name, required_unless_present = "default")]
        bucket: Option<String>,
        /// Reads and writes will need the majority of them
        #[arg(value_name = "N", value_parser = clap::value_parser!(u8).range(1..=254), required_unless_present = "default")]
        copies: Option<u8>,
        /// Set the cluster's default instead, which its own buckets follow too: 3, 5 to survive two lost disks, or 6 for three
        #[arg(long, value_name = "N", conflicts_with = "bucket")]
        default: Option<u8>,
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Show the erasure codes of all buckets, or set the code of those that name none
    Erasure {
        /// Data and parity fragments, such as 4+2; or auto, which suits the members; or off, for copies
        #[arg(value_name = "CODE")]
        code: Option<String>,
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Undo a change that is still in its first step, or a conversion to another erasure code
    Cancel {
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Set how fast data move, when the autopilot replaces a dead member, and whether writes wait for a second zone
    Tune {
        /// What each host sends, and receives, in a second at most, or `off`. At first 64MiB, for each disk of a
        /// host that has several
        #[arg(long, value_name = "SIZE", value_parser = throttle, required_unless_present_any = ["autopilot", "second_zone", "uplink"])]
        throttle: Option<u64>,
        /// Replace a member that is dead for this long, or `off`. At first 1h
        #[arg(long, value_name = "DURATION", value_parser = autopilot)]
        autopilot: Option<u32>,
        /// wait: a write waits for a second zone, but a zone that is cut off takes writes alone. require: that zone
        /// refuses them. off: a write may be acknowledged in one zone
        #[arg(long, value_name = "RULE", value_parser = SECOND_ZONE_WORDS)]
        second_zone: Option<String>,
        /// What repairs, moves and replication send out of each zone in a second at most, in bytes such as 2MB, or
        /// `off`. At first off
        #[arg(long, value_name = "SIZE", value_parser = uplink)]
        uplink: Option<u64>,
        #[command(flatten)]
        how: ChangeArgs,
    },
}

#[derive(Args, Debug)]
pub struct ChangeArgs {
    /// Do not ask
    #[arg(short, long)]
    pub yes: bool,
    /// Only show what would happen
    #[arg(short = 'n', long)]
    pub dry_run: bool,
    /// Return before the data have moved
    #[arg(long)]
    pub no_wait: bool,
    /// Go on although the data seem not to fit on the disks
    #[arg(long)]
    pub ignore_space: bool,
    #[command(flatten)]
    pub rest: RestArgs,
}

#[derive(Args, Debug)]
pub struct LastResortArgs {
    /// Do without the writes that only the dead members hold
    #[arg(long)]
    give_up: bool,
    /// Also do without a majority. The dead machines must never run again
    #[arg(short, long)]
    force: bool,
}

fn on_or_off() -> impl TypedValueParser<Value = bool> {
    PossibleValuesParser::new(["on", OFF]).map(|state| state != OFF)
}

fn throttle(text: &str) -> Result<u64, &'static str> {
    match text.trim_end_matches("/s").parse::<ByteSize>() {
        _ if text == "off" => Ok(0),
        Ok(ByteSize(bytes)) if bytes > 0 => Ok(bytes),
        _ => Err("write it like 200MiB, or `off` for no limit"),
    }
}

/// Parses `--uplink`. Rejects `16Mb`, because links are sold in bits and it would be read as eight times that rate.
fn uplink(text: &str) -> Result<u64, &'static str> {
    let means_bits = ["Kb", "Mb", "Gb"]
        .iter()
        .any(|unit| text.trim_end_matches("/s").ends_with(unit));
    let rate = throttle(text).ok().filter(|_| !means_bits);
    rate.ok_or("write bytes, not bits, like 2MB for 16 Mbit/s, or `off` for no limit")
}

fn autopilot(text: &str) -> Result<u32, String> {
    let seconds = or_off(text, duration::seconds)?.0.unwrap_or(0);
    u32::try_from(seconds).map_err(|_| "write at most 365d, or `off`".to_owned())
}

fn replacements(mut names: impl Iterator<Item = String>) -> Result<Vec<MemberReplacement>, Failure> {
    let mut pairs = Vec::new();
    while let Some(old) = names.next() {
        let Some(new) = names.next() else {
            return Err(Failure::usage(
                format!("no spare is named for {old}"),
                "name pairs: `holdfast cluster replace OLD NEW OLD NEW`",
            ));
        };
        pairs.push(MemberReplacement { old, new });
    }
    Ok(pairs)
}

fn recovery_args(last_resort: &LastResortArgs, how: ChangeArgs) -> Result<recover::RecoverArgs, Failure> {
    // Refuses these flags without member names, so that a script with empty variables cannot give up data.
    if last_resort.force || last_resort.give_up || how.ignore_space {
        let advice = "name the members, or run `holdfast recover`";
        return Err(Failure::usage(
            "--force, --give-up and --ignore-space need names",
            advice,
        ));
    }
    Ok(recover::RecoverArgs {
        yes: how.yes,
        dry_run: how.dry_run,
        no_wait: how.no_wait,
        give_up: false,
        accept_empty_registry: false,
        admit: false,
        rest: how.rest,
    })
}

pub async fn run(command: LayoutCommand, json: bool) -> Result<(), Failure> {
    let mut whole = ChangeWithZones::default();
    let (request, zones) = (&mut whole.change, &mut whole.zones);
    let how = match command {
        LayoutCommand::Layout { wait, rest } => return show(&rest, wait, json).await,
        LayoutCommand::Add { names, how } => {
            request.add = names;
            how
        }
        LayoutCommand::Drain { names, how } => {
            request.drain = names;
            how
        }
        LayoutCommand::Replace {
            old: None,
            last_resort,
            how,
            ..
        } => return recover::run(recovery_args(&last_resort, how)?, json).await,
        LayoutCommand::Replace {
            old: Some(old),
            new,
            more,
            last_resort,
            how,
        } => {
            request.replace = replacements([old, new.unwrap_or_default()].into_iter().chain(more))?;
            (request.give_up, request.force) = (last_resort.give_up, last_resort.force);
            how
        }
        LayoutCommand::Remove {
            names,
            drain,
            last_resort,
            how,
        } => {
            (request.remove, request.drain) = (names, drain);
            (request.give_up, request.force) = (last_resort.give_up, last_resort.force);
            how
        }
        LayoutCommand::Set {
            names,
            zone,
            capacity,
            witness,
            how,
        } => {
            whole
                .witness
                .extend(names.iter().filter_map(|name| Some((name.clone(), witness?))));
            let capacity_bytes = capacity.map(|size| size.0);
            let update = |member| MemberUpdate {
                member,
                zone: zone.clone(),
                capacity_bytes,
            };
            request.set = names.into_iter().map(update).collect();
            how
        }
        LayoutCommand::Copies {
            bucket,
            copies,
            default,
            how,
        } => {
            let default = default.map(|n| (DEFAULT_COPIES_KEY.to_owned(), n));
            request.copies.extend(bucket.zip(copies).or(default));
            how
        }
        LayoutCommand::Erasure { code: None, how } => return erasure::show(&how.rest, json).await,
        LayoutCommand::Erasure { code, how } => {
            request.default_erasure = code;
            how
        }
        LayoutCommand::Cancel { how } => {
            request.cancel = true;
            how
        }
        LayoutCommand::Tune {
            throttle,
            autopilot,
            second_zone,
            uplink,
            how,
        } => {
            (request.move_bytes_per_s, request.replace_after_s) = (throttle, autopilot);
            (zones.second_zone, zones.uplink_bytes_per_s) = (second_zone, uplink);
            how
        }
    };
    change(whole, &how, json).await
}

/// Runs `bucket set --erasure`, as a change of the layout.
pub async fn set_bucket_code(bucket: String, code: String, how: &ChangeArgs, json: bool) -> Result<(), Failure> {
    let request = ChangeRequest {
        erasure: [(bucket, code)].into(),
        ..ChangeRequest::default()
    };
    change(request.into(), how, json).await
}

async fn read_status(rest: &RestClient) -> Result<RestAnswer<LayoutStatus>, Failure> {
    rest.layout_status().await.map_err(|error| {
        if !error.has_code("no_such_resource") {
            return error.into();
        }
        Failure::new(
            "the node runs a release that cannot change members",
            "upgrade all nodes",
        )
    })
}

async fn show(args: &RestArgs, waits: bool, json: bool) -> Result<(), Failure> {
    let mut status = read_status(&args.client()?).await?;
    if waits {
        status = wait::until(&[ChangePhase::Idle], args, &status, status.epoch, json).await?;
    }
    let mut out = Printer::new(json);
    out.lines(output::status_text(&status), || status.into_json())?;
    out.finish()
}

async fn change(mut whole: ChangeWithZones, how: &ChangeArgs, json: bool) -> Result<(), Failure> {
    whole.change.ignore_space = how.ignore_space;
    let request = &whole.change;
    let (rest, mut out) = (how.rest.client()?, Printer::for_changes(json));
    let before = read_status(&rest).await?;
    if request.default_erasure.is_some() || !request.erasure.is_empty() {
        erasure::require_support(&before)?;
    }
    require_zones_and_witness(&whole, &before)?;
    let mut previews = 0_u32;
    let (previewed, applied) = loop {
        previews += 1;
        let previewed = match rest.preview_change_with_zones(&whole).await {
            Ok(previewed) => previewed,
            Err(refused) => return Err(refusal::failure(&rest, refused).await.changes(Changes::None)),
        };
        out.lines(output::preview_text(&field!(previewed.preview)), || {
            previewed.json().clone()
        })?;
        out.flush()?;
        let codes = previewed.preview.erasure.as_ref();
        let is_repeated = codes.is_some_and(|codes| codes.changes_nothing);
        if is_repeated && !how.dry_run && !how.no_wait && erasure::is_converting(request, &before) {
            let status = wait::until(&[ChangePhase::Idle], &how.rest, &before, before.epoch, json).await?;
            out.line("The conversion has ended.", || status.into_json())?;
            return out.finish();
        }
        if how.dry_run || is_repeated {
            return Ok(());
        }
        if !how.yes {
            confirm(
                "this changes the cluster as shown",
                "run the command again when you are ready",
            )?;
        }
        match rest.apply_layout_change(&previewed).await {
            Ok(applied) => break (previewed, applied),
            Err(refused) if refused.has_code("layout_outdated") && previews < PREVIEWS_MAX => {
                wait::note_unless_json("The layout has changed meanwhile. Here is a new preview.", json);
            }
            Err(refused) => return Err(refusal::failure(&rest, refused).await),
        }
    };
    let preview = &previewed.preview;
    if !preview.members.iter().any(|member| member.edited) && preview.buckets.is_empty() && preview.erasure.is_none() {
        out.line("Done.", || applied.into_json())?;
    } else if request.cancel && preview.erasure.is_some() {
        out.line(
            "Cancelled. What was already converted goes back. Follow it with `holdfast cluster layout --wait`.",
            || applied.into_json(),
        )?;
    } else if request.cancel {
        // We do not wait: surplus copies are dropped only when all replicas are up, and a dead one is the usual
        // reason to cancel.
        out.line(
            "Cancelled. What was already copied is dropped once everything is up.",
            || applied.into_json(),
        )?;
    } else if how.no_wait {
        out.line(
            "The change has begun. Follow it with `holdfast cluster layout --wait`.",
            || applied.into_json(),
        )?;
    } else {
        // A membership change does not wait for an erasure-code conversion that it interrupted, which may take weeks.
        let ends: &[_] = match preview.erasure {
            Some(_) => &[ChangePhase::Idle],
            None => &[ChangePhase::Idle, ChangePhase::Converting],
        };
        let status = wait::until(ends, &how.rest, &before, applied.epoch, json).await?;
        print_end(&mut out, &previewed, status, &how.rest).await?;
    }
    out.finish()
}

/// Refuses what an older node would not understand. Settings for zones and witnesses came with the same release.
fn require_zones_and_witness(whole: &ChangeWithZones, status: &RestAnswer<LayoutStatus>) -> Result<(), Failure> {
    let lacks = if status.json().get("second_zone").is_some() {
        return Ok(());
    } else if whole.zones != ZoneTuning::default() {
        "settings for zones"
    } else if !whole.witness.is_empty() {
        "witnesses"
    } else {
        return Ok(());
    };
    Err(Failure::new(
        format!("the node runs a release without {lacks}"),
        "upgrade all nodes",
    ))
}

/// Prints how a change has ended, with the damage that it could not mend.
async fn print_end(
    out: &mut Printer,
    previewed: &RestAnswer<ChangePreviewed>,
    status: RestAnswer<LayoutStatus>,
    rest: &RestArgs,
) -> Result<(), Failure> {
    let sentence = closing_sentence(previewed, &status)?;
    let Some(damage) = wait::remaining_damage(rest, &status).await else {
        return out.line(sentence, || status.into_json());
    };
    let text = format!("Done, but damage is left: {} {}", damage.problem, damage.action);
    out.line(text, || {
        let mut ended = status.into_json();
        (ended["damage"], ended["next"]) = (json!(damage.problem), json!(damage.next));
        ended
    })
}

/// The last sentence of a layout command. Fails unless the layout has ended as the preview showed it.
fn closing_sentence(
    previewed: &RestAnswer<ChangePreviewed>,
    status: &RestAnswer<LayoutStatus>,
) -> Result<&'static str, Failure> {
    let preview = &previewed.preview;
    let has_its_kind = |wanted: &PreviewedMember| {
        let [planned, present] = [&previewed.json()["preview"], status.json()]
            .map(|answer| witness::is_witness(&answer["members"], &wanted.id));
        planned == present || wanted.role != "serving"
    };
    let edited: Vec<&PreviewedMember> = preview.members.iter().filter(|member| member.edited).collect();
    if !edited
        .iter()
        .all(|wanted| is_as_wanted(wanted, status) && has_its_kind(wanted))
        || !preview.buckets.iter().all(|wanted| has_its_copies(wanted, status))
        || !preview
            .erasure
            .iter()
            .all(|wanted| erasure::has_its_codes(wanted, status))
    {
        let failure = Failure::new("the change was cancelled or overruled", "see `holdfast cluster layout`");
        return Err(failure.changes(Changes::Partial("a later change holds".to_owned())));
    }
    let is_absent = |member: &MemberShare| member.role == "serving" && !member.up;
    Ok(match &preview.erasure {
        Some(codes) if codes.buckets.is_empty() => "Done.",
        Some(_) => "Done. All objects are converted. The disks free the old space in the background.",
        None if status.members.iter().any(is_absent) => {
            "Done on everything that is up. The rest catches up when it returns."
        }
        None if edited.is_empty() => "Done. The bucket has its new number of copies.",
        None => "Done. All data have moved.",
    })
}

fn has_its_copies(wanted: &PreviewedBucket, status: &LayoutStatus) -> bool {
    status
        .buckets
        .iter()
        .any(|bucket| bucket.name == wanted.name && bucket.copies == wanted.copies)
}

fn is_as_wanted(wanted: &PreviewedMember, status: &LayoutStatus) -> bool {
    match status.members.iter().find(|member| member.id == wanted.id) {
        Some(member) => {
            member.role == wanted.role && member.zone == wanted.zone && member.capacity_bytes == wanted.capacity_bytes
        }
        None => wanted.role != "serving",
    }
}
