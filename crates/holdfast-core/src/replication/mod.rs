//! The decisions of replication and of restores (rule M12). The server and the simulator both follow them.

mod receiver;
mod sender;

pub use receiver::{ChainRanking, ReceiveStep, VersionChain, client_writes};
pub use sender::{QueuedChange, QueuedWrite, SendStep};
