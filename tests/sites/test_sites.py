"""A cluster across three sites with real links. The benchmark `sites` runs the same scenarios, and judges what depends on speed."""

from dataclasses import replace

import pytest
from scale.figures import Skipped
from scale.sites import network, scenarios
from scale.sites.catching_up import CATCH_UPS

pytestmark = [pytest.mark.soak, pytest.mark.alone]
# Beside this delay, the time that a slow machine computes adds no round trip.
LONG_MS = 300


@pytest.fixture
def measure(binary, work):
    """Runs a scenario, and prints and returns its figures. Each node logs to a directory beside `work`."""

    def run(scenario, **links):
        try:
            network.require()
            figures = scenario(scenarios.Trial(str(binary), work.parent, **links))
        except Skipped as reason:
            pytest.skip(str(reason))
        print("", *(figure.row("sites") for figure in figures.values()), sep="\n")
        return figures

    return run


def assert_bars(figures, *names):
    """Checks the named figures, or all that have a bar."""
    chosen = [figures[name] for name in names or figures if figures[name].bar is not None]
    missed = [f"{figure.what}: {figure.value:.3g} > {figure.bar} ({figure.measured})" for figure in chosen if figure.value > figure.bar]
    assert not missed, "\n".join(missed)


def test_a_lost_site_takes_no_acknowledged_object_with_it(measure):
    assert_bars(measure(scenarios.lost_site))


def test_aws_cp_works_on_a_thin_link(measure):
    figures = measure(scenarios.aws_cp)
    assert_bars(figures)
    # Garage needs the time of two copies. The margin is for the start of the client on a slow machine.
    assert figures["of_wire"].value <= 1.25


def test_bytes_of_copies_cross_once(measure):
    assert_bars(measure(scenarios.bytes_of_copies))


def test_bytes_of_code_cross_once(measure):
    assert_bars(measure(scenarios.bytes_of_code))


def test_catch_up_sends_once_and_yields_to_clients(measure):
    figures = measure(scenarios.catch_up)
    assert_bars(figures, "bytes", "unfinished", "failed")
    # A busy machine may delay a single put.
    assert figures["put_s"].value <= 2 * figures["put_s"].bar


def test_small_objects_catch_up_on_a_home_line(measure):
    """All members read every missed body from all homes, and gave up after 3 s. The links were full, and nothing arrived."""
    figures = measure(replace(CATCH_UPS["missed-thin-link"], count=300, within_s=40))
    assert_bars(figures, "bytes", "unfinished", "failed")
    # A busy machine may delay a single put.
    assert figures["put_s"].value <= 2 * figures["put_s"].bar


def test_small_objects_keep_to_the_limit_of_the_uplink(measure):
    """Replies to the reads of repairs were not booked, so each zone sent twenty times its limit."""
    figures = measure(replace(CATCH_UPS["missed-uplink"], within_s=20))
    assert_bars(figures, "uplink")
    assert figures["arrived"].value > 0


def test_near_reads_do_not_wait_for_the_far_site(measure):
    assert_bars(measure(scenarios.near_reads))


def test_an_idle_get_takes_two_round_trips_at_most(measure):
    assert_bars(measure(scenarios.idle_get, round_trip_ms=(LONG_MS,)))


def test_small_requests_take_one_round_trip(measure):
    assert_bars(measure(scenarios.small_requests, round_trip_ms=(LONG_MS,)))


def test_a_long_link_carries_a_large_put(measure):
    assert_bars(measure(scenarios.long_link), "failed")


def test_a_node_behind_nat_answers_or_refuses_soon(measure):
    assert_bars(measure(scenarios.behind_nat))
