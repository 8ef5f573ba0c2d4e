"""What the console shows of a cut link between real machines."""

from contextlib import closing

import browser
import pytest
from explorer.shapes import SHAPES
from explorer.sites import SitesWorld
from fixtures.machine import ACCESS_KEY, SECRET_KEY
from playwright.sync_api import expect
from scale.figures import Skipped
from test_recovery_pages import health, inspect

pytestmark = [pytest.mark.soak, pytest.mark.needs("chromium")]
# The machines have network namespaces of their own, so no other test can take their ports.
PORT = 9000


@pytest.fixture
def world(binary, work, pytestconfig, monkeypatch):
    monkeypatch.setattr(browser, "PICTURES", pytestconfig.getoption("pictures"))
    try:
        made = SitesWorld(SHAPES["witness-sites"], binary, work, PORT, print)
    except Skipped as reason:
        pytest.skip(str(reason))
    with closing(made):
        made.found()
        yield made


def test_the_witness_draws_the_cut_between_the_servers(world):
    # The browser must start after the world, to be in the operator's namespace.
    with browser.browser() as chromium, chromium.page(world.machines["w"].cluster.rest_endpoints[0]) as page:
        browser.sign_in(page, ACCESS_KEY, SECRET_KEY)
        page.goto("/console/")
        world.cut("a", "b")
        figure = health(page).get_by_role("img", name="Cut links: a and b")
        expect(figure).to_be_visible(timeout=60_000)
        expect(health(page)).to_contain_text("The link from a to b is cut")
        inspect(page, "cut")
        world.set_cuts(set())
        expect(figure).to_be_hidden(timeout=60_000)
