# SPDX-License-Identifier: Apache-2.0
"""Empties a family's trash, in Chromium: python trash_page.py [SCREENSHOT_FOLDER].

Needs the same setup as sharing_page.py. Prints `ok` at the end, or fails with the reason.
"""

import json
import pathlib
import re
import sys
import urllib.parse

from browser import Browser
from family_page import texts
from sharing_page import WIDTH, Household, btrpc, web

USERS = ["ann", "bob", "gran", "late"]
TRASH = "/files/family/?removed"
MARKUP = "<img src=x onerror=alert(1)>.txt"


def put(home: Household, user: str, path: str, *content: str) -> None:
    assert home.dav(user, "PUT", urllib.parse.quote(path), *(content or ["--data", user]))[0] in (201, 204)


def delete(home: Household, user: str, path: str) -> None:
    assert home.dav(user, "DELETE", urllib.parse.quote(path))[0] == 204


def page(home: Household, user: str, path: str, *options: str) -> tuple[int, str]:
    """Requests a page without the browser."""
    login = ["--cookie", f"{user}.jar", "--cookie-jar", f"{user}.jar", "--header", f"Origin: {home.origin}"]
    status, body = home.curl(home.origin + path, *login, *options)
    return status, body.decode()


def stored() -> dict[str, str]:
    """The current paths of the items in the family's trash, by their original paths."""
    return {item["path"]: item["place"] for item in json.loads(btrpc("--json", "trash", "list", "/family"))}


def listed(home: Household, table: str = "deleted") -> list[str]:
    return texts(home, f"#{table} td > bdi")


def finish(home: Household, selector: str) -> None:
    """Presses a button that starts a job, and waits for the job's end."""
    home.follow(selector)
    home.browser.wait("!document.querySelector('#jobs[data-live]')")


def subfolder(home: Household) -> None:
    """Ann deletes a file in a subfolder, finds it in the top folder's trash, and deletes it permanently."""
    path = f"/family/Documents/{MARKUP}"
    home.dav("ann", "MKCOL", "/family/Documents")
    put(home, "ann", path)
    home.open("/files/family/Documents/")
    home.browser.click("tbody input[type=checkbox]")
    home.follow("button[formaction='/do/remove']")
    finish(home, "button.danger")
    home.open("/files/family/")
    home.follow("a[href='?removed']")
    assert listed(home) == [MARKUP] and not home.has("main img")
    assert texts(home, "#deleted .hint") == ["in /family/Documents, owned by /ann"]

    # Gran may only read, and the other user joins after the deletion.
    btrpc("share", "add", "/family", "/late")
    form = urllib.parse.urlencode({"place": urllib.parse.quote(stored()[path]), "asked": "unknown"})
    for user, refusal in [("gran", 403), ("late", 409)]:
        status, body = page(home, user, TRASH)
        assert status == 200 and "nothing that you can restore" in body and "onerror" not in body, user
        assert page(home, user, "/do/delete-from-trash", "--data", form)[0] == refusal, user
    assert "onerror" in page(home, "bob", TRASH)[1]

    home.follow("#deleted button.danger")
    assert "includes 0 files of other users" in home.browser.text() and not home.has("main img")
    assert list(stored()) == [path]
    finish(home, "button.danger")
    assert not stored()


def exact_items(home: Household) -> None:
    """The button for all items spares files that were restored or deleted after the page was shown."""
    for name in ["listed", "restored", "again"]:
        put(home, "ann", f"/family/Documents/{name}")
        delete(home, "ann", f"/family/Documents/{name}")
    home.open(TRASH)
    finish(home, "#deleted form:has([value$=-restored]) button")
    home.open(TRASH)
    assert sorted(listed(home)) == ["again", "listed"]
    home.follow("#delete-all button")
    btrpc("trash", "restore", "/family/Documents/again")
    delete(home, "bob", "/family/Documents/again")
    home.follow("button.danger")
    assert "Left out: 1 item" in home.browser.text() and texts(home, ".paths li") == ["/family/Documents/listed"]
    finish(home, "button.danger")
    assert list(stored()) == ["/family/Documents/again"]
    form = "place=/family/Documents/restored&asked=unknown"
    assert page(home, "ann", "/do/delete-from-trash", "--data", form)[0] == 409
    assert home.dav("ann", "GET", "/family/Documents/restored") == (200, b"ann")
    btrpc("trash", "empty", "/family")


def free_space(home: Household) -> int:
    query = '<propfind xmlns="DAV:"><prop><quota-available-bytes/></prop></propfind>'
    _, body = home.dav("ann", "PROPFIND", "/family/", "--header", "Depth: 0", "--data", query)
    return int(re.findall(rb"bytes>(\d+)<", body)[0])


def full_quota(home: Household) -> None:
    """Ann's deleted film lies in a folder with Bob's files, so it makes no room until she deletes that folder."""
    film = pathlib.Path("film").absolute()
    film.write_bytes(b"x" * 600_000)
    btrpc("quota", "set", "--owner", "/ann", "1M")
    home.dav("bob", "MKCOL", "/family/Trip")
    put(home, "ann", "/family/Trip/film", "--upload-file", "film")
    put(home, "bob", "/family/Trip/note")
    delete(home, "ann", "/family/Trip")
    for user in ["bob", "ann"]:
        put(home, user, "/family/Documents/plan.txt")
    assert free_space(home) < 600_000
    status, body = home.dav("ann", "PUT", "/ann-private/film", "--upload-file", "film")
    assert status == 507 and b"trash" in body, body

    home.open("/files/ann-private/")
    home.browser.choose("#upload", [film])
    home.browser.wait("document.querySelector('#uploads .failed a')")
    home.check_layout("quota")
    link = home.browser.run("document.querySelector('#uploads .failed a').getAttribute('href')")
    home.browser.click("#uploads .dismiss")
    home.open(link)
    assert listed(home) == ["Trip"] and listed(home, "versions") == ["plan.txt"]
    home.check_layout("trash")
    home.follow("#delete-all button")
    assert "deletes 3 files" in home.browser.text() and "includes 2 files of other users" in home.browser.text()
    home.check_layout("confirmation")
    finish(home, "button.danger")
    assert not stored() and home.dav("ann", "GET", "/family/Documents/plan.txt") == (200, b"ann")
    put(home, "ann", "/ann-private/film", "--upload-file", "film")


def renamed_quota(home: Household) -> None:
    """A refused copy leads to the trash of its quota's folder, or to all trash if that folder has another name."""
    home.dav("bob", "MKCOL", "/family/Small")
    put(home, "bob", "/family/film", "--upload-file", "film")
    btrpc("quota", "set", "/family/Small", "100K")
    body = page(home, "bob", "/do/copy-to", "--location", "--data", "place=/family/film&to=/family/Small")[1]
    while 'id="jobs" data-live' in body:
        body = page(home, "bob", "/files/family/")[1]
    link = re.findall('href="([^"]*)">Open the trash', body)[0].replace("&amp;", "&")
    assert link.startswith("/files/family/Small/?removed") and page(home, "bob", link)[0] == 200
    btrpc("mv", "/family/Small", "/family/Renamed")
    assert "Trash of /" in page(home, "bob", link, "--location")[1]


def partial_deletion(home: Household) -> None:
    """Ann cannot delete the part of a deleted folder that is closed to her, and is told so."""
    btrpc("mkdir", "-p", "/open/folder/closed")
    for path in ["/open/folder/file", "/open/folder/closed/file"]:
        btrpc("put", "film", path)
    btrpc("chmod", "777", "/open", "/open/folder")
    btrpc("chmod", "700", "/open/folder/closed")
    btrpc("rm", "-r", "/open/folder")
    home.open("/files/open/?removed")
    home.follow("#deleted button.danger")
    assert "there may be more" in home.browser.text()
    finish(home, "button.danger")
    assert "incomplete (1 removed, 1 failed). /open/folder/closed: permission denied" in home.browser.text()


def main() -> None:
    paths = [f"/{user}" for user in USERS]
    logins = json.loads(btrpc("--json", "login", "add", *paths, "--create", "--logins", "logins"))["logins"]
    btrpc("trash", "keep", "/", "30d")
    btrpc("mkdir", "/family")
    btrpc("share", "add", "/family", "/ann", "/bob")
    btrpc("share", "add", "/family", "/gran", "--read-only")
    with web("--listen", "127.0.0.1:0", "--logins", "logins") as server, Browser(WIDTH, 667) as browser:
        browser.call("Security.setIgnoreCertificateErrors", ignore=True)
        home = Household(browser, server, {login["user"]: login["password"] for login in logins})
        for user in USERS:
            page(home, user, "/login", "--data", f"name={user}&password={home.passwords[user]}")
        home.open("/")
        home.log_in("ann")
        try:
            for step in [subfolder, exact_items, full_quota, renamed_quota, partial_deletion]:
                step(home)
        except (AssertionError, RuntimeError):
            print(browser.text()[:3000], file=sys.stderr)
            raise
    print("ok")


if __name__ == "__main__":
    main()
