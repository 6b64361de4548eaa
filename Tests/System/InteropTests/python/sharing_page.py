# SPDX-License-Identifier: Apache-2.0
"""Shares a photo from a phone, in Chromium: python sharing_page.py [SCREENSHOT_FOLDER].

Needs `btrpc` in the PATH, the owner's profile of a domain, and an empty working directory. Prints `ok` at the end, or
fails with the reason.
"""

import contextlib
import json
import pathlib
import re
import subprocess
import sys
from collections.abc import Iterator

from browser import Browser
from page import names, png

WIDTH = 375
# Members cannot list the directories above the shared folder.
FOLDER = "/home/ann/photos/"
PHOTO = FOLDER + "IMG_20260814_at_the_beach.png"


def btrpc(*arguments: str) -> bytes:
    return subprocess.check_output(["btrpc", *arguments])


@contextlib.contextmanager
def web(*options: str) -> Iterator[dict]:
    """Runs `btrpc web`, and yields its addresses."""
    with subprocess.Popen(["btrpc", "--json", "web", *options], stdout=subprocess.PIPE, text=True) as server:
        try:
            lines = []
            for line in server.stdout:
                lines.append(line)
                if line == "}\n":
                    break
            yield json.loads("".join(lines))
        finally:
            server.kill()


class Household:
    """A phone and a file manager for the people of one server."""

    def __init__(self, browser: Browser, server: dict, passwords: dict[str, str]) -> None:
        self.browser = browser
        self.origin = server["url"].rstrip("/")
        self.certificate = server["certificate"]
        self.passwords = passwords

    def open(self, path: str) -> None:
        self.browser.open(self.origin + path)

    def has(self, selector: str) -> bool:
        return self.browser.run(f"document.querySelector({json.dumps(selector)}) !== null")

    def follow(self, selector: str) -> None:
        """Clicks, and waits for the next page."""
        self.browser.run("window.isFormerPage = true")
        self.browser.click(selector)
        self.browser.wait("!window.isFormerPage")

    def change_members(self, selector: str) -> None:
        self.follow(selector)
        if self.has("#continue"):
            self.check_layout("warnings")
            self.follow("#continue")
        assert self.has("#members")

    def check_layout(self, name: str) -> None:
        """Checks that the page fits the phone."""
        if len(sys.argv) > 1:
            self.browser.picture(f"{sys.argv[1]}/{name}.png", self.browser.run("document.body.scrollHeight"))
        assert self.browser.run("document.documentElement.scrollWidth") <= WIDTH, name

    def log_in(self, user: str) -> None:
        if self.has("form.logout"):
            self.follow("form.logout button")
        self.browser.wait("document.querySelector('form.stack')")
        self.browser.type("input[name=name]", user)
        self.browser.type("input[name=password]", self.passwords[user])
        self.check_layout("login")
        self.follow("form.stack button")
        self.browser.wait("document.querySelector('form.logout')")

    def curl(self, url: str, *options: str) -> tuple[int, bytes]:
        command = ["curl", "--silent", "--show-error", "--cacert", self.certificate, "--write-out", "%{http_code}"]
        output = subprocess.check_output([*command, *options, url])
        return int(output[-3:]), output[:-3]

    def dav(self, user: str, method: str, path: str, *options: str) -> tuple[int, bytes]:
        login = f"{user}:{self.passwords[user]}"
        return self.curl(f"{self.origin}/dav{path}", "--user", login, "--request", method, *options)

    def listed(self, user: str, path: str) -> list[str]:
        _, body = self.dav(user, "PROPFIND", path, "--header", "Depth: 1")
        return re.findall("<D:href>/dav([^<]*)", body.decode())


def share(home: Household) -> None:
    """Ann finds her folder, and chooses its members from a list."""
    home.open("/")
    home.log_in("ann")
    home.follow("a[href='/files/home/ann/']")
    home.follow(f"a[href='/files{FOLDER}']")
    home.browser.click(".tools summary")
    home.follow("a[href='?share']")
    choices = home.browser.run("[...document.querySelectorAll('.choices input')].map(box => box.value)")
    assert choices == ["/alice", "/bob", "/owner"], choices
    home.browser.click(".choices input[value='/bob']")
    home.check_layout("share-new")
    home.change_members("#share button")
    home.browser.type("input[name=other]", "alice ")
    home.change_members("#share button")
    home.change_members("#members form:has([value='/alice']) button[value=reader]")
    home.check_layout("share")
    home.open("/")
    home.check_layout("start")


def send_photo(home: Household) -> None:
    """A link to Ann's photo serves Bob's new version, until she withdraws it."""
    browser = home.browser
    photo = pathlib.Path(PHOTO.removeprefix(FOLDER)).absolute()
    photo.write_bytes(png(120, 80))
    home.follow(f"a[href='/files{FOLDER}']")
    browser.choose("#upload", [photo])
    # The listing can show the photo before the upload is answered. Until then, the page asks before it is left.
    browser.wait("document.querySelector('a.picture') && !document.querySelector('#uploads li')")
    home.check_layout("folder")
    home.open(f"/files{PHOTO}")
    assert browser.run("document.querySelector('img').naturalWidth") == 120
    assert "/bob" in browser.run("document.querySelector('.holders').textContent")
    home.check_layout("file")
    home.follow(f"a[href='/links{PHOTO}']")
    home.check_layout("link-form")
    home.follow("form:has([name=days]) button")
    link = browser.run("document.querySelector('#link-address').textContent")
    home.check_layout("link-made")
    assert home.curl(link, "--location") == (200, photo.read_bytes())

    photo.write_bytes(png(90, 60))
    assert home.dav("bob", "PUT", PHOTO, "--upload-file", str(photo))[0] == 204
    assert home.curl(link, "--location") == (200, photo.read_bytes())
    for path in [FOLDER, PHOTO]:
        home.open(f"/files{path}")
        assert "holders of a link" in browser.run("document.body.textContent")
    home.open("/links")
    home.check_layout("links")
    home.follow("main form button")
    assert home.curl(link, "--location")[0] == 404
    assert not browser.complaints(), browser.complaints()


def file_manager(home: Household) -> None:
    """Bob reaches the folder through closed directories, and works on Ann's files."""
    assert home.listed("bob", "/home/ann/") == ["/home/ann/", FOLDER]
    assert home.listed("bob", "/home/ann/diary/") == []
    assert home.dav("ann", "MKCOL", FOLDER + "a")[0] == 201
    assert home.dav("ann", "PUT", FOLDER + "a/note", "--data", "first")[0] == 201
    for method, target in [("COPY", "b"), ("MOVE", "c")]:
        assert home.dav("bob", method, FOLDER + "a", "--header", f"Destination: /dav{FOLDER}{target}")[0] == 201
    assert home.dav("bob", "DELETE", FOLDER + "c/note")[0] == 204
    assert home.dav("bob", "PUT", FOLDER + "c/note", "--data", "second")[0] == 201
    assert home.dav("ann", "DELETE", FOLDER + "b")[0] == 204
    assert home.dav("alice", "GET", FOLDER + "c/note") == (200, b"second")
    assert home.dav("alice", "PUT", FOLDER + "c/note", "--data", "third")[0] == 403


def visitor(home: Household) -> None:
    """An outsider opens a folder's link with its password."""
    command = ["btrpc", "--profile", "ann", "share", "link", FOLDER, "--url", home.origin, "--password-stdin"]
    link = subprocess.check_output(command, input="open sesame", text=True).strip()
    home.browser.open(link)
    home.check_layout("visitor-password")
    home.browser.type("input[name=password]", "open sesame")
    home.follow("main form button")
    assert PHOTO.removeprefix(FOLDER) in home.browser.text()
    home.check_layout("visitor-folder")
    btrpc("--profile", "ann", "share", "unlink", link)
    home.browser.open(link)
    home.check_layout("visitor-withdrawn")
    home.browser.open(btrpc("--profile", "ann", "share", "link", PHOTO, "--url", home.origin).decode().strip())
    home.check_layout("visitor-file")


def remove_member(home: Household) -> None:
    """Bob loses his own file, and his grant for himself does not pass to its next version."""
    note = FOLDER + "c/note"
    btrpc("--profile", "bob", "grant", note, "/bob")
    home.open(f"/files{FOLDER}?share")
    home.change_members("#members form:has([value='/bob']) button.danger")
    assert home.dav("bob", "GET", note)[0] == 403
    assert home.listed("bob", "/home/ann/") == []
    assert home.dav("ann", "DELETE", note)[0] == 204
    assert home.dav("ann", "PUT", note, "--data", "without Bob")[0] == 201
    assert home.dav("bob", "GET", note)[0] == 403


def read_only(home: Household) -> None:
    """A reader is offered no changes."""
    home.log_in("alice")
    assert "read-only" in home.browser.text()
    home.follow(f"a[href='/files{FOLDER}']")
    assert "c" in names(home.browser)
    assert not home.has("#upload, [action^='/do/'], [formaction]:not([formaction='/do/copy-to']), a[href='?share']")
    home.check_layout("folder-read-only")
    home.follow("h1 a[href='/files/home/ann/']")
    assert names(home.browser) == ["home/ann/photos"]
    home.check_layout("closed-directory")


def people(home: Household) -> None:
    """The owner's page lists logins under their people."""
    with web() as page:
        home.browser.open(page["url"])
        home.browser.wait("document.querySelector('table.files')")
        home.follow("a[href='/people']")
        text = home.browser.text()
        assert text.count("Login web") == 3 and "@" not in text
        home.check_layout("people")


def main() -> None:
    for user in ["ann", "bob"]:
        btrpc("user", "add", f"/{user}", "--create-profile", user)
    btrpc("mkdir", "-p", "/home/ann")
    btrpc("chmod", "0700", "/home/ann")
    btrpc("chown", "/ann", "/home/ann")
    btrpc("--profile", "ann", "mkdir", FOLDER, "/home/ann/diary")
    logins = json.loads(btrpc("--json", "login", "add", "/ann", "/bob", "/alice", "--logins", "logins"))["logins"]
    with web("--listen", "127.0.0.1:0", "--logins", "logins") as server, Browser(WIDTH, 667) as browser:
        # The certificate is self-signed. curl verifies it.
        browser.call("Security.setIgnoreCertificateErrors", ignore=True)
        home = Household(browser, server, {login["user"]: login["password"] for login in logins})
        try:
            for step in [share, send_photo, file_manager, visitor, remove_member, read_only, people]:
                step(home)
        except (AssertionError, RuntimeError):
            print(browser.text()[:3000], file=sys.stderr)
            raise
    print("ok")


if __name__ == "__main__":
    main()
