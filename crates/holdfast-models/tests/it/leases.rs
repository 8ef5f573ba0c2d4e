//! A change of the registry holds on every server once it is answered, and needs each rule for that.

use crate::{assert_broken, assert_kept};
use holdfast_models::leases::{Leases, LeasesFault, LeasesScope, REVOKED};

const ALL: LeasesScope = LeasesScope {
    gateway: true,
    restart: true,
    removal: true,
};

#[test]
fn an_answered_change_holds_despite_a_restart_and_a_removal() {
    assert_kept(
        &Leases {
            scope: ALL,
            planted: None,
        },
        &[],
    );
}

#[test]
fn each_fault_leaves_an_old_row_in_use() {
    for (fault, steps) in [
        (LeasesFault::DigestsNotCompared, 6),
        (LeasesFault::VouchedDuringRound, 6),
        (LeasesFault::WholeLeasePassedOn, 6),
        (LeasesFault::MajorityConfirms, 6),
        (LeasesFault::ChangesNotListed, 7),
        (LeasesFault::GatewayNotAwaited, 8),
        (LeasesFault::RestartNotAwaited, 9),
        (LeasesFault::LeaseOfEarlierRunTaken, 11),
        (LeasesFault::RemovalNotAwaited, 8),
    ] {
        let planted = Some(fault);
        assert_broken(&Leases { scope: ALL, planted }, REVOKED, steps);
    }
}
