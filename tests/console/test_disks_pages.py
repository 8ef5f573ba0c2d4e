"""Hosts and their disks in the console and in the commands. Three real machines lose a disk; a larger cluster is invented."""

import os

import browser
import invented
import pytest
from fixtures.machine import ACCESS_KEY, SECRET_KEY
from playwright.sync_api import expect
from test_overview_page import inspect

pytestmark = [pytest.mark.soak, pytest.mark.needs("chromium")]

HOSTS, DISKS = "abc", 4


@pytest.fixture
def opened(pytestconfig, monkeypatch):
    monkeypatch.setattr(browser, "PICTURES", pytestconfig.getoption("pictures"))
    expect.set_options(timeout=60_000)
    with browser.browser() as chromium:
        yield chromium
        chromium.assert_no_complaints()


@pytest.fixture
def machines(new_machine, work):
    machines = [new_machine(host) for host in HOSTS]
    secret = work / "secret"
    secret.touch(0o600)
    secret.write_text(os.urandom(32).hex())
    flags = ["--allow-shared-disk", f"--cluster-of={len(HOSTS) * DISKS}", "--cluster-secret-file", secret]
    flags += ["--join", ",".join(machine.node_address for machine in machines)]
    for machine in machines:
        machine.launch([work / machine.host / f"d{number + 1}" for number in range(DISKS)], *flags)
    for machine in machines:
        machine.wait_for_members(len(HOSTS) * DISKS)
    return machines


def in_maintenance(status):
    return {member["name"] for member in status["members"] if member["maintenance"]}


def test_a_failed_disk_shows_in_its_bay_and_a_host_is_one_name(machines, opened, work):
    a, b, c = machines
    disks_of_c = {f"c-d{number + 1}" for number in range(DISKS)}
    assert "All 4 disks of c are in maintenance." in a.holdfast("cluster", "maintenance", "c").stdout
    b.wait_for(b.status, lambda status: in_maintenance(status) == disks_of_c)
    preview = a.holdfast("cluster", "drain", "host:c", "--dry-run").stdout
    assert preview.count("4 disks") == 3 and "warning: Copies will share a host" in preview

    with opened.page(a.cluster.rest_endpoints[0]) as page:
        browser.sign_in(page, ACCESS_KEY, SECRET_KEY)
        page.goto("/console/nodes")
        expect(page.get_by_role("main")).to_contain_text("3 hosts and 12 disks up. Can lose 1 disk or 1 host")
        button = page.get_by_role("region", name="Host c").get_by_role("button")
        expect(button).to_have_text("End maintenance of host c")
        button.press("Enter")
        expect(button).to_have_text("Start maintenance of host c")
        expect(button).to_be_focused()
        b.wait_for(b.status, lambda status: not in_maintenance(status))

        # A file takes the place of the directory, so no empty disk appears there.
        pulled = work / "b/d3"
        pulled.rename(work / "b/pulled")
        pulled.touch()
        idle = b.wait_for(b.status, lambda status: status["idle_disks"])["idle_disks"][0]
        page.reload()
        host = page.get_by_role("region", name="Host b")
        expect(host).to_contain_text("3 of 4 disks up")
        expect(host.locator(".bay.alarm code")).to_have_attribute("title", f"{pulled}")
        expect(host.locator(".bay.alarm").get_by_role("link")).to_have_text(idle["member"]["name"])
        expect(host.locator(".problem")).to_contain_text("What to do:")
        expect(page.get_by_role("main")).to_contain_text(a.status()["protection"]["sentence"])
        inspect(page, "disks")

        host.get_by_role("link", name="b-d3").click()
        expect(page.get_by_role("heading", name="About this disk")).to_be_visible()
        expect(page.locator("main .problem")).to_contain_text(f"{pulled}")
        inspect(page, "disk-failed")
        page.goto(f"/console/nodes/{a.status()['node']['name']}")
        expect(page.get_by_role("table", name="Connections")).to_be_visible()
        inspect(page, "disk")

        page.goto("/console/layout")
        page.get_by_label("Change b-d3").select_option("Remove")
        page.get_by_label("Change host c").select_option("Drain")
        after = page.get_by_role("table", name="After the change")
        expect(after.get_by_role("rowheader")).to_have_text(["4 disks of a", "3 disks of b", "b-d3", "4 disks of c"])
        expect(page.get_by_text("Copies will share a host")).to_be_visible()
        inspect(page, "disks-layout")


@pytest.mark.cluster(nodes=1)
def test_four_hosts_of_twelve_disks_stay_readable(cluster, opened):
    with opened.page(cluster.rest_endpoints[0]) as page:
        invented.serve_disks(page, 4)
        browser.sign_in(page, cluster.environment["AWS_ACCESS_KEY_ID"], cluster.environment["AWS_SECRET_ACCESS_KEY"])
        expect(page.locator(".host-mark")).to_have_count(4)
        expect(page.locator(".host-mark[data-level=alarm]")).to_have_text("store-211 of 12 disks")
        inspect(page, "disks-48-ring")

        page.goto("/console/")
        sheet = page.get_by_role("region", name="Hosts and disks")
        expect(sheet.get_by_role("heading")).to_have_text("4 hosts and 47 of 48 disks up")
        inspect(page, "disks-48-overview")

        sheet.get_by_role("link", name="store-2", exact=True).click()
        host = page.get_by_role("region", name="Host store-2", exact=True)
        expect(host.get_by_role("heading")).to_be_in_viewport()
        expect(host.locator(".bay code")).to_have_text([f"/mnt/d{number + 1}" for number in range(12)])
        expect(host.locator(".problem")).to_contain_text(invented.DISK_ERROR)
        expect(host.locator(".bay.alarm .drive div")).to_have_text(["last seen as /dev/sdc", "ST16000NM001G", "serial ZL2K0014"])
        inspect(page, "disks-48-nodes")


def test_the_links_between_zones_have_a_table(machines, opened):
    a = machines[0]
    for host in HOSTS[1:]:
        shown = a.holdfast("cluster", "set", f"host:{host}", "--zone", f"home-{host}", "--yes").stdout
    assert "Afterwards any 1 disk, 1 host or 1 zone may fail" in shown
    with opened.page(a.cluster.rest_endpoints[0]) as page:
        browser.sign_in(page, ACCESS_KEY, SECRET_KEY)
        page.goto("/console/nodes")
        expect(page.get_by_role("main")).to_contain_text("Can lose 1 disk or 1 host or 1 zone")
        rows = page.get_by_role("table", name="Between zones").locator("tbody tr")
        expect(rows).to_have_count(6)
        expect(rows.last).to_contain_text("ms")
