//! Text form of a dot (the name of one sibling): three numbers in hex, joined by hyphens. The actor of conditional
//! and strict writes stands for no disk (rule C2), so it is written as `round`.

use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::{String, ToString};

use crate::dot::{ActorId, Dot, ROUND_ACTOR, Tick};

const ROUND: &str = "round";

#[must_use]
pub fn actor_text(actor: ActorId) -> String {
    if actor == ROUND_ACTOR {
        ROUND.to_owned()
    } else {
        actor.to_string()
    }
}

#[must_use]
pub fn dot_text(dot: Dot) -> String {
    format!("{}-{}-{}", actor_text(dot.actor), dot.life, dot.tick)
}

#[must_use]
pub fn parse_dot(text: &str) -> Option<Dot> {
    let (actor, rest) = text.split_once('-')?;
    let mut fields = rest.split('-').map(|field| u64::from_str_radix(field, 16).ok());
    let dot = Dot {
        actor: match actor {
            ROUND => ROUND_ACTOR,
            hex => ActorId(u64::from_str_radix(hex, 16).ok()?),
        },
        life: Tick(fields.next()??),
        tick: Tick(fields.next()??),
    };
    fields.next().is_none().then_some(dot)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dots_survive_a_round_trip() {
        let dot = Dot {
            actor: ActorId(7),
            life: Tick(1 << 20),
            tick: Tick(u64::MAX),
        };
        assert_eq!(parse_dot(&dot_text(dot)), Some(dot));
        for text in ["", "1-2", "1-2-3-4", "x-2-3"] {
            assert_eq!(parse_dot(text), None, "{text}");
        }
    }
}
