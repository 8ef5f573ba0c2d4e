//! Clients that race: conditional writes, a strict bucket, and a bucket that is created and deleted while others
//! write to it. They differ from the plain clients, because races need few keys and short pauses.

mod bucket_races;
mod clients;
mod key_races;

pub(crate) use clients::RacingClients;
