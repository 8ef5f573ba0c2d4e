//! The phases in which members replace the keys that they share (rule L9), as a pure state machine.
//!
//! Any member may drive a rotation. It offers its state to all members, and takes the next step when
//! all have agreed. The first step goes to one member after the other, in the order of their ids. So
//! the first member chooses between two rotations that begin at once.
//!
//! **Invariant:** members are at most one step apart, so each accepts what every other one uses.

/// The phase of a rotation of the cluster secret or the certificate authority.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RotationPhase {
    /// No key rotation is running, and only the newest keys are accepted.
    Settled,
    /// A key rotation has begun: members accept the new keys too, but still use the old ones.
    Distributing,
    /// Members use the new keys of the rotation, and still accept the old ones.
    Switching,
    /// All members use the new keys of the rotation, so gateways can switch to them.
    Draining,
}

/// One member's old and new shared keys `K`, and the phase of their rotation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rotation<K> {
    /// The number of rotation phases that have passed since the founding.
    pub(super) step: u32,
    pub(super) newest: K,
    /// The keys that the running key rotation replaces. They equal `newest` while none runs.
    pub(super) outgoing: K,
}

impl<K: Clone + PartialEq> Rotation<K> {
    pub(super) fn founded(keys: K) -> Self {
        Self {
            step: 0,
            outgoing: keys.clone(),
            newest: keys,
        }
    }

    /// Whether the cluster still has the keys of its founding, because no key rotation has ever begun.
    pub(crate) const fn is_as_founded(&self) -> bool {
        self.step == 0
    }

    pub const fn phase(&self) -> RotationPhase {
        match self.step % 4 {
            0 => RotationPhase::Settled,
            1 => RotationPhase::Distributing,
            2 => RotationPhase::Switching,
            _ => RotationPhase::Draining,
        }
    }

    /// The two generations of cluster keys that this member accepts. It uses the first, and both may be the same.
    pub const fn accepted(&self) -> [&K; 2] {
        match self.phase() {
            RotationPhase::Distributing => [&self.outgoing, &self.newest],
            _ => [&self.newest, &self.outgoing],
        }
    }

    /// The keys with which this member signs and seals.
    pub const fn used(&self) -> &K {
        self.accepted()[0]
    }

    /// The state that begins a key rotation. All members must have agreed to the present state, in which none runs.
    pub(crate) fn begin(&self, newest: K) -> Self {
        assert_eq!(self.phase(), RotationPhase::Settled);
        Self {
            step: self.step.saturating_add(1),
            newest,
            outgoing: self.newest.clone(),
        }
    }

    /// The key rotation's next state, to send once all members have agreed to the present one. `None` if it is over.
    pub(crate) fn next(&self) -> Option<Self> {
        let outgoing = match self.phase() {
            RotationPhase::Settled => return None,
            RotationPhase::Draining => &self.newest,
            _ => &self.outgoing,
        };
        Some(Self {
            step: self.step.checked_add(1)?,
            newest: self.newest.clone(),
            outgoing: outgoing.clone(),
        })
    }

    /// Decides what a member does with an offered rotation step. A restored backup may be many steps behind.
    pub(crate) fn judge(&self, offer: &Self) -> OfferVerdict {
        if offer.step > self.step {
            OfferVerdict::Adopt
        } else if offer.newest == self.newest {
            OfferVerdict::Agree
        } else {
            OfferVerdict::Conflict
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum OfferVerdict {
    /// The member stores the received state of the key rotation durably, puts it into effect, and then agrees.
    Adopt,
    /// The member has already reached the received state of the key rotation, and agrees.
    Agree,
    /// The member refuses the received keys, because it takes part in another key rotation.
    Conflict,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop, proptest};

    use super::*;

    /// A member that offers steps. A crash loses it.
    struct Driver {
        offer: Rotation<usize>,
        agreed: usize,
        wanted: Option<usize>,
    }

    impl Driver {
        fn new(member: &Rotation<usize>, wanted: Option<usize>) -> Self {
            Self {
                offer: member.clone(),
                agreed: 0,
                wanted,
            }
        }

        /// Makes one offer. `None`: the driver has ended.
        fn step(mut self, members: &mut [Rotation<usize>]) -> Option<Self> {
            match members[self.agreed].judge(&self.offer) {
                OfferVerdict::Adopt => members[self.agreed] = self.offer.clone(),
                OfferVerdict::Agree => {}
                OfferVerdict::Conflict => return None,
            }
            self.agreed = (self.agreed + 1) % members.len();
            if self.agreed == 0 {
                self.offer = self
                    .offer
                    .next()
                    .or_else(|| Some(self.offer.begin(self.wanted.take()?)))?;
            }
            Some(self)
        }
    }

    proptest! {
        #[test]
        fn members_understand_each_other_whoever_drives_and_crashes(
            events in prop::collection::vec((0..3usize, 0..12u8), 0..300),
        ) {
            let mut members = vec![Rotation::founded(0); 3];
            let mut drivers = [None, None, None];
            for (time, (at, event)) in events.into_iter().enumerate() {
                drivers[at] = match drivers[at].take() {
                    Some(driver) if event > 0 => Driver::step(driver, &mut members),
                    _ => Some(Driver::new(&members[at], (event % 2 == 1).then_some(time + 1))),
                };
                for member in &members {
                    assert!(members.iter().all(|other| member.accepted().contains(&other.used())));
                }
            }
            let mut driver = Some(Driver::new(&members[0], Some(999)));
            while let Some(running) = driver {
                driver = running.step(&mut members);
            }
            assert!(members.iter().all(|member| member.accepted() == [&999, &999]));
        }
    }

    #[test]
    fn an_old_backup_follows_the_cluster_and_never_leads_it_back() {
        let backup = Rotation::founded(0);
        for later in std::iter::successors(Some(backup.begin(1)), Rotation::next) {
            assert_eq!(backup.judge(&later), OfferVerdict::Adopt);
            assert_eq!(later.judge(&backup), OfferVerdict::Conflict);
        }
    }
}
