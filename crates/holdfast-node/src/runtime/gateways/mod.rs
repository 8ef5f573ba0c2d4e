//! How a node serves gateways: `token` decides which are admitted, and `messages` handles what they
//! send, within the limits of `locks`. The gateway's own side is [`crate::gateway`].

mod locks;
pub(super) mod messages;
pub(super) mod token;
