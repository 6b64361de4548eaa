# SPDX-License-Identifier: Apache-2.0
"""Finds a file and a folder's size on a phone, in Chromium: python search_page.py [SCREENSHOT_FOLDER].

Needs the same setup as sharing_page.py. Prints `ok` at the end, or fails with the reason.
"""

import json
import pathlib
import sys

from browser import Browser
from family_page import texts
from sharing_page import WIDTH, Household, btrpc, web

FOLDER = "<b>Documents"
NAME = "Tax <img src=x onerror=alert(1)> 2026.txt"


def search(home: Household, text: str) -> None:
    home.open("/files/family/")
    home.browser.type("#filter", text)
    home.browser.wait("document.querySelector('#below #walked')")


def find_file(home: Household) -> None:
    search(home, "tAX")
    assert texts(home, ".matches .name") == [NAME]
    assert texts(home, ".matches .hint") == [f"in /family/{FOLDER}/2026"]
    assert not home.has("main img, main b, .gap")
    home.check_layout("search")
    home.follow(".matches .name")
    assert texts(home, "pre.preview") == ["due in May"]


def see_size(home: Household) -> None:
    home.open("/files/family/")
    home.follow("a[href$='Documents/?about']")
    home.browser.wait("document.querySelector('.facts #walked')")
    assert texts(home, "#walked") == ["10B in 1 file, and 4B in the trash"], texts(home, "#walked")
    home.check_layout("size")


def see_limits(home: Household) -> None:
    """A result says that it is incomplete, and shows no name in a private folder."""
    search(home, "photo")
    assert len(texts(home, ".matches .name")) == 200 and "more results" in texts(home, ".gap")[0]
    btrpc("share", "add", "/family/Photos", "/bob")
    search(home, "photo-")
    assert not home.has(".matches")
    assert texts(home, ".gap") == ["This leaves out files that you may not see, in /family/Photos."]
    home.check_layout("search-private")
    btrpc("mkdir", "-p", "/family/Photos/Trip/Ann's beach")
    btrpc("share", "add", "/family/Photos/Trip", "/ann")
    search(home, "ann\u2019s beach ")
    assert texts(home, ".matches .name") == ["Ann's beach"]
    home.open("/files/family/?about")
    home.browser.wait("document.querySelector('.facts .gap')")
    assert texts(home, "#walked")[0].startswith("At least 10B in 1 file")


def main() -> None:
    logins = json.loads(btrpc("--json", "login", "add", "/ann", "/bob", "--create", "--logins", "logins"))["logins"]
    btrpc("trash", "keep", "/", "30d")
    btrpc("mkdir", "/family")
    btrpc("share", "add", "/family", "/ann", "/bob")
    files = {f"{FOLDER}/2026/{NAME}": "due in May", f"{FOLDER}/old": "gone"}
    for name, text in (files | {f"Photos/photo-{number}": "" for number in range(201)}).items():
        path = pathlib.Path("tree", name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    btrpc("put", "-r", "tree/.", "/family")
    btrpc("rm", f"/family/{FOLDER}/old")
    with web("--listen", "127.0.0.1:0", "--logins", "logins") as server, Browser(WIDTH, 667) as browser:
        browser.call("Security.setIgnoreCertificateErrors", ignore=True)
        home = Household(browser, server, {login["user"]: login["password"] for login in logins})
        home.open("/")
        home.log_in("ann")
        try:
            for step in [find_file, see_size, see_limits]:
                step(home)
        except (AssertionError, RuntimeError):
            print(browser.text()[:3000], file=sys.stderr)
            raise
    print("ok")


if __name__ == "__main__":
    main()
