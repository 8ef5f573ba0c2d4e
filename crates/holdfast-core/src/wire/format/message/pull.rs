//! The encoding of the messages by which a home pulls records.

use crate::wire::format::table::tagged;
use crate::wire::pull_message::{PullReply, PullRequest};

tagged! {
    PullRequest, "request about a pull":
    0 Offer(records);
    1 Fetch(records);
}

tagged! {
    PullReply, "reply about a pull":
    0 Pending;
    1 Held(marks);
    2 Records(rows);
}
