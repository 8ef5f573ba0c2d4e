//! The encoding of a starting node's announcement, and of the members' answers.

use crate::types::announcement::{Announcement, FormerActor, PriorKnowledge};
use crate::wire::format::table::{in_order, tagged};

in_order! {
    Announcement: actor, born_ms, run, boot, bound, former;
    FormerActor: actor, boot, bound;
}

tagged! {
    PriorKnowledge, "what is known of a start":
    0 Nothing;
    1 OtherData;
    2 Later;
}
