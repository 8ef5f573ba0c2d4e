"""What the console shows of a real machine in each state of a failure, and a recovery by its dialog alone."""

import os
import signal
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import browser
import pytest
from botocore.exceptions import ClientError
from fixtures.comparison import assert_holds, inventory, refusal
from fixtures.contents import MIB, put, put_many
from fixtures.machine import ACCESS_KEY, SECRET_KEY, Machine
from fixtures.small_disk import small_disk
from playwright.sync_api import expect
from test_disks_pages import opened  # noqa: F401
from test_version_pages import press

pytestmark = [pytest.mark.soak, pytest.mark.needs("chromium")]

# One line and its button, on a phone.
ALARM_PIXELS_MAX = 56


def inspect(page, name):
    for size, theme in reversed(browser.SCREENS):
        page.set_viewport_size(browser.SIZES[size])
        page.emulate_media(color_scheme=theme)
        browser.picture(page, f"{name}-{size}-{theme}", full=not page.locator("dialog").count())
        assert browser.overflows(page) <= 0, (name, size)
        if page.locator(".health.brief").count():
            assert health(page).bounding_box()["height"] <= ALARM_PIXELS_MAX, (name, size)
    assert browser.violations(page) == [], name


def health(page):
    return page.get_by_role("status", name="Health of the cluster")


def figure(page, name):
    return page.get_by_role("region", name=name, exact=True).locator(".value")


def open_overview(page):
    page.goto("/console/")
    expect(page.get_by_role("region", name="Space")).to_be_visible()


def with_photos(machine, directories):
    machine.start(directories)
    s3 = machine.s3()
    s3.create_bucket(Bucket="photos")
    for number in range(10):
        put(s3, "photos", f"large/{number}", MIB)
    return s3


def first_disk(machine, directories):
    """The console of a disk that no test pulls. On the shared port, a pulled disk could take a request with it."""
    return machine.wait_for_paths(directories)[directories[0]]["rest"]


class Bays:
    """Each disk is a tmpfs. Their paths are short, as on a real machine, because they appear in the texts."""

    def __init__(self, root):
        self.root, self.mounts = root, {}

    def fill(self, count, size="1g"):
        for number in range(count):
            self.insert(self.root / f"d{number + 1}", size)
        return list(self.mounts)

    def insert(self, directory, size="1g"):
        self.mounts[directory] = ExitStack()
        self.mounts[directory].enter_context(small_disk(directory, size))

    def pull(self, machine, directory):
        worker = machine.workers()[directory]
        self.mounts.pop(directory).close()
        with suppress(ProcessLookupError):
            os.kill(worker, signal.SIGKILL)
        machine.wait_for_idle_disk(directory, "not_mounted")


@pytest.fixture
def bays():
    with TemporaryDirectory(prefix="") as root:
        made = Bays(Path(root))
        yield made
        for mount in made.mounts.values():
            mount.close()


def test_two_dead_disks_read_in_three_lines_and_heal(bays, new_machine, new_site, opened):  # noqa: F811
    machine, replica, directories = new_machine("nas"), new_site(), bays.fill(6)
    with_photos(machine, directories)
    machine.holdfast("backup", "key", "backup-key")
    machine.holdfast("backup", "create", bays.root / "archive", "--key-file", "backup-key")
    replica.holdfast("mb", "--replica", "hf://photos")
    machine.holdfast("remote", "set", "offsite", *replica.store().remote_arguments())
    machine.holdfast("bucket", "set", "photos", "--replicate-to", "offsite/photos")
    with opened.page(first_disk(machine, directories)) as page:
        browser.sign_in(page, ACCESS_KEY, SECRET_KEY)
        open_overview(page)
        expect(figure(page, "Protection")).to_have_text("Can lose 2 disks")
        expect(figure(page, "Last backup")).to_contain_text("ago")
        expect(figure(page, "Replicas")).to_have_text("Up to date")
        inspect(page, "healthy")

        bays.pull(machine, directories[2])
        expect(figure(page, "Protection")).to_have_text("Can lose 1 disk")
        inspect(page, "one-dead")
        bays.pull(machine, directories[4])
        expect(figure(page, "Protection")).to_have_text("Cannot afford to lose a disk")
        expect(health(page).get_by_role("term")).to_have_text(["Problem", "Risk", "Do"])
        expect(health(page).get_by_role("listitem")).to_have_count(0)
        expect(page.get_by_role("region", name="Room", exact=True)).to_contain_text("There is more when all disks are up")
        inspect(page, "two-dead")
        health(page).get_by_text("Details").click()
        expect(health(page).get_by_role("listitem").first).to_be_visible()
        inspect(page, "two-dead-details")

        page.get_by_role("link", name="Protection").click()
        expect(page.get_by_role("heading", level=1)).to_have_text("Disks")
        expect(health(page).locator("a, button")).to_have_count(1)
        expect(page.locator(".bay.alarm")).to_have_count(2)
        inspect(page, "two-dead-disks")
        press(page, "Start maintenance of host nas")
        expect(page.get_by_role("dialog", name="Start maintenance?")).to_be_visible()
        press(page, "Not now")
        assert not any(member["maintenance"] for member in machine.status()["members"])
        page.get_by_role("link", name="Layout").click()
        expect(page.get_by_role("table", name="Hosts")).to_contain_text("100 %")
        expect(page.get_by_role("cell", name="not mounted")).to_have_count(2)
        inspect(page, "two-dead-layout")
        page.goto("/console/buckets/photos?prefix=large/")
        expect(page.get_by_role("rowheader")).to_have_count(10)
        press(page, "More")
        inspect(page, "two-dead-files")

        # The throttle keeps the new disks filling while the page is inspected.
        machine.holdfast("cluster", "tune", "--throttle", "1KiB", "--yes")
        for directory in (directories[2], directories[4]):
            bays.insert(directory)
        machine.wait_for(machine.status, lambda status: [one["role"] for one in status["members"] if one["up"]] == ["serving"] * 6)
        open_overview(page)
        expect(figure(page, "Protection")).not_to_have_text("Can lose 2 disks")
        expect(page.get_by_role("heading", name="1 host and 6 disks up")).to_be_visible()
        inspect(page, "healing")
        machine.holdfast("cluster", "tune", "--throttle", "1GiB", "--yes")
        expect(figure(page, "Protection")).to_have_text("Can lose 2 disks", timeout=180_000)


def test_too_many_missing_disks_are_told_in_plain_words(bays, new_machine, opened):  # noqa: F811
    """Protection read "Exceeded", a share of 17 % was a half-full bar, and three copies of a body were called five."""
    machine, directories = new_machine("nas"), bays.fill(6)
    put(with_photos(machine, directories), "photos", "medium", 144 << 10)
    with opened.page(first_disk(machine, directories)) as page:
        browser.sign_in(page, ACCESS_KEY, SECRET_KEY)
        page.goto("/console/buckets/photos/object?key=medium")
        expect(page.get_by_role("main")).to_contain_text("The data are stored as 3 copies.The record, with name and metadata, has 5 copies")
        for directory in directories[3:]:
            bays.pull(machine, directory)
        open_overview(page)
        expect(figure(page, "Protection")).to_have_text("Too many failures")
        expect(page.get_by_role("region", name="Space")).to_be_visible()
        inspect(page, "three-dead")
        expect(page.get_by_role("main")).not_to_contain_text("holdfast cluster status")
        page.goto("/console/layout")
        disks = page.get_by_role("table", name="Disks of nas")
        expect(disks.get_by_role("cell", name="not mounted")).to_have_count(3)
        widths = [bar.get_attribute("width") for bar in disks.locator("tbody tr").first.locator("rect").all()]
        assert [float(width[:-1]) for width in widths] == pytest.approx([100, 100 / 6, 100 / 6], abs=1)
        inspect(page, "three-dead-layout")


def test_half_of_a_mirror_is_recovered_in_the_dialog(bays, new_machine, opened):  # noqa: F811
    machine, directories = new_machine("nas"), bays.fill(2)
    expected = {"photos": inventory(with_photos(machine, directories), "photos")}
    console = first_disk(machine, directories)
    bays.pull(machine, directories[1])
    assert refusal(machine.s3().put_object, Bucket="photos", Key="refused")[0] == 503
    with opened.page(console) as page:
        browser.sign_in(page, ACCESS_KEY, SECRET_KEY)
        open_overview(page)
        expect(health(page)).to_contain_text("read-only")
        inspect(page, "read-only")

        bays.insert(directories[1])
        page.goto("/console/buckets")
        dialog = page.get_by_role("dialog", name="Recover")
        expect(health(page).get_by_role("button")).to_have_text("Recover…")
        press(page, "Recover…")
        proposal = machine.get("/v1/cluster/recovery", console)["proposal"]
        for sentence in [proposal["summary"], *proposal["risks"]]:
            expect(dialog).to_contain_text(sentence.replace("`", ""))
        expect(dialog.get_by_role("button", name="Recover")).to_be_disabled()
        inspect(page, "recovery")
        page.keyboard.press("Escape")
        assert machine.get("/v1/cluster/recovery", console)["proposal"] == proposal

        press(page, "Recover…")
        dialog.get_by_role("textbox").fill("recover")
        page.keyboard.press("Enter")
        expect(figure(page, "Protection")).to_have_text("Can lose 1 disk", timeout=180_000)
    assert_holds(machine.s3(), expected)
    put(machine.s3(), "photos", "accepted")


def test_giving_up_writes_needs_those_words_typed(bays: Bays, new_machine: Callable[[str], Machine], opened: browser.Browser) -> None:  # noqa: F811
    machine, directories = new_machine("nas"), bays.fill(3)
    expected = {"photos": inventory(with_photos(machine, directories), "photos")}
    # Afterwards the first disk has every object, so giving up loses none.
    machine.holdfast("repair")
    with opened.page(first_disk(machine, directories)) as page:
        browser.sign_in(page, ACCESS_KEY, SECRET_KEY)
        open_overview(page)
        for directory in directories[1:]:
            bays.pull(machine, directory)
        expect(health(page)).to_contain_text("make a backup")
        inspect(page, "beyond")

        for directory in directories[1:]:
            bays.insert(directory)
        machine.wait_for(lambda: machine.get("/v1/cluster/recovery")["proposal"], bool)
        press(page, "Recover…")
        dialog = page.get_by_role("dialog", name="Recover")
        expect(dialog).to_contain_text("Writes that only the missing disks hold are lost")
        dialog.get_by_role("textbox").fill("recover")
        expect(dialog.get_by_role("button", name="Give up and recover")).to_be_disabled()
        inspect(page, "give-up")
        dialog.get_by_role("textbox").fill("give up")
        press(page, "Give up and recover")
        machine.wait_for_members(3)
    assert_holds(machine.s3(), expected)


def test_the_room_is_weighed_by_bytes_and_full_disks_keep_their_graphs(bays, new_machine, opened):  # noqa: F811
    machine, directories = new_machine("nas"), bays.fill(4, "128m")
    s3 = with_photos(machine, directories)
    # The mean object is now too small for the code, although large objects have 99 % of the bytes.
    put_many(s3, "photos", [f"small/{number}" for number in range(200)])
    room_mib, stored_mib = machine.get("/v1/overview")["room"]["bytes"] / MIB, 0
    with pytest.raises(ClientError):
        while True:
            put(s3, "photos", f"more/{stored_mib}", MIB)
            stored_mib += 1
    print(f"the room was {room_mib:.0f} MiB, and {stored_mib} MiB have fitted")
    assert room_mib == pytest.approx(stored_mib, rel=0.15)
    machine.wait_for(lambda: machine.get("/v1/overview"), lambda now: sum(now["last_day"]["failed"]) and not now["room"]["bytes"])
    with opened.page(first_disk(machine, directories)) as page:
        browser.sign_in(page, ACCESS_KEY, SECRET_KEY)
        open_overview(page)
        expect(figure(page, "Room")).to_have_text("Full")
        expect(page.get_by_role("region", name="Space").locator(".meter.alarm")).to_be_visible()
        inspect(page, "full")
    # The bucket, 210 objects, and those that filled the disks.
    served = 211 + stored_mib
    machine.wait_for(lambda: machine.get("/v1/overview")["last_day"], lambda day: sum(day["requests"]) - sum(day["failed"]) == served)
