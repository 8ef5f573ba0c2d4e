//! The encoding of a starting node's announcement, and of the members' answers.

use crate::types::announcement::{Announcement, FormerActor, PriorKnowledge};
use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::ids::{ActorId, Tick};
use crate::wire::format::field::Field;

impl Field for Announcement {
    const BYTES_MIN: usize = 8 * 8;

    fn write(&self, to: &mut Encoder) {
        let former = [self.former.actor.0, self.former.boot, self.former.bound.0];
        let numbers = [self.actor.0, self.born_ms, self.run, self.boot, self.bound.0]
            .into_iter()
            .chain(former);
        numbers.for_each(|number| to.u64(number));
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            actor: ActorId(from.u64()?),
            born_ms: from.u64()?,
            run: from.u64()?,
            boot: from.u64()?,
            bound: Tick(from.u64()?),
            former: FormerActor {
                actor: ActorId(from.u64()?),
                boot: from.u64()?,
                bound: Tick(from.u64()?),
            },
        })
    }
}

impl Field for PriorKnowledge {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        to.u8(match self {
            Self::Nothing => 0,
            Self::OtherData => 1,
            Self::Later => 2,
        });
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        match from.u8()? {
            0 => Ok(Self::Nothing),
            1 => Ok(Self::OtherData),
            2 => Ok(Self::Later),
            tag => Err(DecodeError::BadTag {
                what: "what is known of a start",
                tag,
            }),
        }
    }
}
