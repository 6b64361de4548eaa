# SPDX-License-Identifier: Apache-2.0
"""Makes and ends shares in a family's folder, in Chromium: python family_page.py [SCREENSHOT_FOLDER].

Needs the same setup as sharing_page.py. Prints `ok` at the end, or fails with the reason.
"""

import concurrent.futures
import json
import pathlib
import subprocess
import sys

from browser import Browser
from page import names, png
from sharing_page import WIDTH, Household, btrpc, web

USERS = ["ann", "bob", "gran", "guest"]
# Only Ann can list the directory above.
FAMILY = "/ann-private/family"
TRIP = FAMILY + "/trip"


def texts(home: Household, selector: str) -> list[str]:
    return home.browser.run(f"[...document.querySelectorAll({json.dumps(selector)})].map(e => e.textContent)")


def post(home: Household, user: str, path: str, form: str) -> str:
    """Sends a form without the browser, and returns the next page after all jobs have ended."""
    options = ["--cookie", f"{user}.jar", "--cookie-jar", f"{user}.jar", "--header", f"Origin: {home.origin}", "-L"]
    page = home.curl(home.origin + path, *options, "--data", form)[1]
    while b'id="jobs" data-live' in page:
        page = home.curl(f"{home.origin}/files{FAMILY}/", *options)[1]
    return page.decode()


def make_folder(home: Household, user: str, path: str) -> None:
    assert home.dav(user, "MKCOL", path)[0] == 201
    assert home.dav(user, "PUT", path + "/note", "--data", user)[0] == 201


def make_link(home: Household, path: str) -> str:
    home.open("/links" + path)
    home.follow("form:has([name=days]) button")
    return texts(home, "#link-address")[0]


def rights(home: Household) -> list[str]:
    """Tries to read and to write as each user."""
    return [
        "r" * (home.dav(user, "GET", TRIP + "/note")[0] == 200)
        + "w" * (home.dav(user, "PUT", f"{TRIP}/{user}", "--data", "text")[0] < 300)
        for user in USERS
    ]


def guest(home: Household) -> None:
    """The family keeps its roles beside a guest, and has them again when the guest's share ends."""
    make_folder(home, "bob", TRIP)
    before = rights(home)
    assert before == ["rw", "rw", "r", ""], before
    home.open(f"/files{TRIP}/?share")
    assert texts(home, "#share label:has(input:checked) bdi") == ["/bob", "/gran"]
    home.browser.click(".choices input[value='/guest']")
    home.check_layout("subfolder")
    home.change_members("#share button")
    assert rights(home) == ["rw", "rw", "r", "rw"]
    home.change_members("#members form:has([value='/gran']) button.danger")
    home.check_layout("members")
    home.follow("[action='/do/end-share'] button")
    assert texts(home, "#losses li") == ["/guest: read and write"]
    assert texts(home, "#gains li") == ["/gran: read"]

    # The confirmation does not cover a link that is created meanwhile.
    post(home, "ann", "/links" + FAMILY, "days=1")
    home.follow("button.danger")
    assert texts(home, "#gains li") == ["/gran: read", f"holders of a link to {FAMILY}: read"]
    assert rights(home) == ["rw", "rw", "", "rw"]
    home.check_layout("end-share")
    home.follow("button.danger")
    home.check_layout("ended")
    assert rights(home) == before


def private_folder(home: Household) -> None:
    """An ended share with Bob's file is Ann's private folder, and can be merged into the family's folder."""
    folder = "/ann-private/trip"
    make_folder(home, "ann", folder)
    post(home, "ann", "/do/share", f"place={folder}&person=/bob&role=writer")
    make_folder(home, "bob", folder + "/day")
    home.open(f"/files{folder}/?share")
    home.follow("[action='/do/end-share'] button")
    assert "private folder of /ann" in home.browser.text() and not texts(home, "#gains li")
    home.follow("button.danger")
    assert "This folder is not shared" in home.browser.text() and "automatic" not in home.browser.text()
    home.check_layout("private")
    assert home.dav("bob", "GET", folder + "/day/note")[0] == 403
    home.open("/")
    assert names(home.browser) == ["ann-private", "ann-private/family"]
    post(home, "ann", "/do/move-to", f"place={folder}&to={FAMILY}&conflict=replace")
    assert home.dav("gran", "GET", TRIP + "/day/note") == (200, b"bob")
    assert home.dav("ann", "GET", folder)[0] == 404


def revived_link(home: Household) -> None:
    """The confirmation names a link that works again when its creator returns, but not one into a nested share."""
    album = FAMILY + "/album"
    for folder in [album, album + "/inner"]:
        make_folder(home, "ann", folder)
        post(home, "bob", "/links" + folder, "days=1")
    for folder, user in [(album + "/inner", "/gran"), (album, "/guest")]:
        post(home, "ann", "/do/share", f"place={folder}&person={user}")
    home.open(f"/files{album}/?share")
    home.follow("[action='/do/end-share'] button")
    assert [text for text in texts(home, "#gains li") if album in text] == [f"holders of a link to {album}: read"]


def moved_out(home: Household) -> None:
    """A folder that leaves the share names the users who still read in it, and who still pay for it."""
    make_folder(home, "bob", FAMILY + "/tax")
    home.dav("bob", "PUT", FAMILY + "/tax/sums", "--data", "x" * 100_000)
    post(home, "bob", "/do/grant", f"place={FAMILY}/tax/sums&principal=/guest&permission=4")
    btrpc("quota", "set", "--owner", "/ann", "100K")
    page = post(home, "ann", "/do/move-to", f"place={FAMILY}/tax&to=/ann-private")
    assert "/guest can still read /ann-private/tax/sums" in page and "still count for /bob," in page
    home.open("/files/ann-private/tax/?share")
    assert "still count for /bob," in home.browser.text()
    btrpc("quota", "set", "--owner", "/ann", "off")


def hopeless_selection(home: Household) -> None:
    """Selected files that fit a quota only one by one are not copied."""
    target = "/small"
    btrpc("mkdir", target)
    btrpc("share", "add", target, "/ann")
    btrpc("quota", "set", target, "150K")
    for name in "ab":
        home.dav("ann", "PUT", f"{FAMILY}/{name}", "--data", "x" * 100_000)
    page = post(home, "ann", "/do/copy-to", f"place={FAMILY}/a&place={FAMILY}/b&to={target}")
    assert "nothing was copied to /small" in page.lower()
    assert [home.dav("ann", "GET", f"{target}/{name}")[0] for name in "ab"] == [404, 404]


def moved_links(home: Household) -> None:
    """A rename or move warns of the links below a folder, and not of those above it."""
    pages = [f"/files{TRIP}/?about", f"/do/move-to?place={TRIP}"]
    for page in pages:
        home.open(page)
        assert not home.has("#ending-links")
    make_link(home, TRIP + "/day")
    for index, page in enumerate(pages):
        home.open(page)
        assert texts(home, "#ending-links bdi") == [TRIP + "/day"]
        home.check_layout(f"links-{index}")


def grant(home: Household) -> None:
    """A grant gives an address that opens the file for its receiver."""
    home.dav("ann", "PUT", "/ann-private/my%20ticket", "--data", "seat 12")
    home.open("/files/ann-private/my%20ticket")
    home.browser.click(".access summary")
    home.browser.type("details [name=principal]", "/guest")
    home.follow("details button")
    home.check_layout("grant")
    assert b"seat 12" in home.curl(texts(home, "#grant-address")[0], "--cookie", "guest.jar")[1]


def thumbnails(home: Household) -> None:
    """A visitor can wait for more thumbnails than a link has transfers."""
    pathlib.Path("album").mkdir()
    for number in range(24):
        pathlib.Path(f"album/{number}.png").write_bytes(png(40, 30))
    btrpc("put", "-r", "album", "/")
    btrpc("share", "add", "/album", "/ann")
    link = make_link(home, "/album")
    addresses = [f"{link}/{number}.png?thumbnail" for number in range(24)] + [f"{link}/0.png"]
    with concurrent.futures.ThreadPoolExecutor(len(addresses)) as pool:
        assert {status for status, _ in pool.map(home.curl, addresses)} == {200}
    assert home.curl(link + "?thumbnail&zip")[0] == 404


def partial_removal(home: Household) -> None:
    """Bob is told how much he has removed around a share that excludes him."""
    folder, report = FAMILY + "/office", "incomplete (1 removed, 1 failed)"
    make_folder(home, "ann", folder)
    make_folder(home, "ann", folder + "/wages")
    post(home, "ann", "/do/share", f"place={folder}/wages&person=/gran")
    assert report in post(home, "bob", "/do/remove", f"place={folder}&sure=1")
    assert b"incomplete" not in home.dav("bob", "DELETE", folder)[1]
    home.dav("bob", "PUT", folder + "/note", "--data", "again")
    status, body = home.dav("bob", "DELETE", folder)
    assert status == 207 and report in body.decode(), body


def vanished_files(home: Household) -> None:
    """An archive fails if a file vanishes, also if the reader is told that its path is forbidden."""
    pathlib.Path("large").write_bytes(b"x" * (32 << 20))
    home.dav("ann", "PUT", TRIP + "/a", "--upload-file", "large")
    link = make_link(home, TRIP)
    for url, moved in [(link + "?zip", TRIP + "/day"), (f"{home.origin}/download?place={TRIP}", FAMILY)]:
        command = ["curl", "--silent", "--fail", "--cacert", home.certificate, "--cookie", "bob.jar", url]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as download:
            assert download.stdout.read(1 << 20)
            assert home.dav("ann", "MOVE", moved, "--header", f"Destination: /dav{moved}2")[0] == 201
            download.stdout.read()
        assert download.returncode != 0, url


def main() -> None:
    paths = [f"/{user}" for user in [*USERS, "leaver"]]
    logins = json.loads(btrpc("--json", "login", "add", *paths, "--create", "--logins", "logins"))["logins"]
    with web("--listen", "127.0.0.1:0", "--logins", "logins") as server, Browser(WIDTH, 667) as browser:
        browser.call("Security.setIgnoreCertificateErrors", ignore=True)
        home = Household(browser, server, {login["user"]: login["password"] for login in logins})
        for user in USERS:
            post(home, user, "/login", f"name={user}&password={home.passwords[user]}")
        make_folder(home, "ann", FAMILY)
        post(home, "ann", "/do/share", f"place={FAMILY}&writer=/bob&writer=/leaver&reader=/gran")
        btrpc("user", "remove", "/leaver")
        home.open("/")
        home.log_in("ann")
        try:
            sharing = [guest, private_folder, revived_link, moved_out, moved_links, grant]
            for step in [*sharing, hopeless_selection, thumbnails, partial_removal, vanished_files]:
                step(home)
        except (AssertionError, RuntimeError):
            print(browser.text()[:3000], file=sys.stderr)
            raise
    print("ok")


if __name__ == "__main__":
    main()
