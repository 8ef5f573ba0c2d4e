"""The sign-in of a server that was started as MinIO is, in Chromium."""

import pytest
from drop_in.script_host import ROOT_KEY, SERVER, Host
from fixtures.cluster import reserved_ports
from playwright.sync_api import expect
from test_disks_pages import opened  # noqa: F401
from test_overview_page import inspect

pytestmark = [pytest.mark.soak, pytest.mark.needs("chromium")]


def test_minios_variables_are_named(binary, work, opened):  # noqa: F811
    """The page asked for an access key, and its help named files and commands that such a set-up does not use."""
    (work / "bin").mkdir()
    (work / "bin/minio").symlink_to(binary)
    with reserved_ports() as port, Host(work, port).serving(SERVER, ROOT_KEY), opened.page(f"http://127.0.0.1:{port + 1}") as page:
        page.goto("/login")
        main = page.get_by_role("main")
        expect(main).to_contain_text("MINIO_ROOT_USER and MINIO_ROOT_PASSWORD")
        page.get_by_label("User name", exact=True).fill(ROOT_KEY["MINIO_ROOT_USER"])
        page.get_by_label("Password", exact=True).fill("wrong")
        page.keyboard.press("Enter")
        expect(main).to_contain_text("The user name or the password is wrong")
        expect(main).not_to_contain_text("holdfast ")
        inspect(page, "signin-minio")
        page.get_by_label("Password", exact=True).fill(ROOT_KEY["MINIO_ROOT_PASSWORD"])
        page.keyboard.press("Enter")
        expect(page.get_by_role("heading", level=1)).to_have_text("Overview")
