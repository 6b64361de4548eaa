# SPDX-License-Identifier: Apache-2.0
"""Uses an album, its trash and its quota on a phone, in Chromium: python phone_page.py [SCREENSHOT_FOLDER].

Needs the same setup as sharing_page.py. Prints `ok` at the end, or fails with the reason.
"""

import json
import pathlib
import sys

from browser import Browser
from family_page import texts
from page import png
from sharing_page import WIDTH, Household, btrpc, web
from trash_page import TRASH, finish, listed, stored

HEIGHT = 740
ALBUM = "/family/Photos/2026/Beach/"
PHOTOS = [f"IMG_20260712_1034{number}.png" for number in range(9)]
RARE_CONTROLS = "#more :is(.button, button, [name=name])"


def edges(home: Household, selector: str, edge: str) -> list[float]:
    """The positions of the visible elements on the screen."""
    elements = f"[...document.querySelectorAll({json.dumps(selector)})].filter(e => e.checkVisibility())"
    return home.browser.run(f"{elements}.map(e => e.getBoundingClientRect().{edge})")


def resize(home: Household, width: int) -> None:
    size = {"width": width, "height": HEIGHT, "deviceScaleFactor": 1, "mobile": False}
    home.browser.call("Emulation.setDeviceMetricsOverride", **size)


def album(home: Household) -> None:
    """The photos begin in the upper 40 % of the screen, because only a wide screen shows all controls at once."""
    home.open(f"/files{ALBUM}")
    home.check_layout("album")
    assert "of 50MB" in home.browser.text() and "Shared with" in home.browser.text()
    assert edges(home, ".album a.picture", "top")[0] < 0.4 * HEIGHT
    assert not edges(home, RARE_CONTROLS, "top")
    resize(home, 1280)
    assert len(edges(home, RARE_CONTROLS, "top")) == 4 and not edges(home, ".tools summary", "top")
    resize(home, WIDTH)
    home.browser.click(".tools summary")
    assert len(edges(home, RARE_CONTROLS, "top")) == 4
    home.check_layout("album-more")


def details(home: Household) -> None:
    """A share ignores groups and modes."""
    btrpc("mkdir", "/plain")
    btrpc("chmod", "755", "/plain")
    for path, rest in [("/family", []), (ALBUM, []), ("/plain", ["Group", "Mode"])]:
        home.open(f"/files{path}?about")
        assert texts(home, ".facts dt") == ["Type", "Size", "Modified", "Owner", *rest], path


def trash(home: Household) -> None:
    """The screen shows five whole items, and a restore asks for a name only if the old one is taken."""
    btrpc("rm", *[ALBUM + name for name in PHOTOS[:6]])
    home.open(TRASH)
    home.check_layout("trash")
    assert edges(home, "#deleted tbody tr", "bottom")[4] <= HEIGHT
    assert "Expires" in texts(home, "#deleted th") and not edges(home, "#deleted input", "top")
    finish(home, f"#deleted form:has([value$='{PHOTOS[0]}']) button")
    assert home.browser.run("location.href") == home.origin + TRASH
    home.browser.wait("document.querySelectorAll('#deleted tbody tr').length === 5")
    assert btrpc("cat", ALBUM + PHOTOS[0]) == png(40, 30)

    btrpc("mkdir", ALBUM + PHOTOS[1])
    home.follow(f"#deleted form:has([value$='{PHOTOS[1]}']) button")
    home.check_layout("name-taken")
    home.browser.type("[name=name]", PHOTOS[0])
    home.follow("button.main")
    assert f"{ALBUM}{PHOTOS[0]} exists already" in home.browser.text()
    finish(home, "button.main")
    home.browser.wait("document.querySelectorAll('#deleted tbody tr').length === 4")
    assert sorted(listed(home)) == PHOTOS[2:6]
    assert btrpc("cat", ALBUM + PHOTOS[0].replace(".png", " (2).png")) == png(40, 30)


def upload(home: Household, **kibibytes: int) -> None:
    for name, size in kibibytes.items():
        pathlib.Path(name).write_bytes(b"x" * (size << 10))
    home.browser.choose("#upload", [pathlib.Path(name).absolute() for name in kibibytes])


def await_status(home: Household, text: str) -> None:
    home.browser.wait(f"document.querySelector('#upload-status').textContent === {json.dumps(text)}")


def total(home: Household) -> None:
    """Files that cannot fit together spare the trash. Files that fit in place of trash or of old files are stored."""
    btrpc("mkdir", "/family/Small")
    assert home.dav("ann", "PUT", "/family/Small/old", "--data", "x" * 100_000)[0] == 201
    btrpc("rm", "/family/Small/old")
    btrpc("quota", "set", "/family/Small", "1M")
    home.open("/files/family/Small/")
    upload(home, a=400, b=400, c=400)
    home.browser.wait("document.querySelector('#uploads .failed')")
    (refusal,) = texts(home, "#uploads .failed")
    assert "and 2 more" in refusal and "1.0M" in refusal and "Open the trash" in refusal, refusal
    home.check_layout("total")
    assert not btrpc("ls", "/family/Small") and "/family/Small/old" in stored()
    home.browser.click("#uploads .dismiss")
    await_status(home, "0 of 3 uploaded, 3 cancelled.")

    upload(home, a=470, b=470)
    await_status(home, "2 of 2 uploaded.")
    home.browser.wait("/^9[0-9]{2}KB of/.test(document.querySelector('#space').textContent)")
    form = {"/family/Small/a": 0, "/family/Small/new/c": 470 << 10}
    request = f"fetch('/upload/family/Small/?total', {{method: 'POST', body: {json.dumps(json.dumps(form))}}})"
    assert home.browser.run(request + ".then(answer => answer.status)") == 200
    assert home.browser.run(request.replace("Small/a", "Small/d") + ".then(answer => answer.status)") == 507
    assert home.browser.run(request.replace("Small/a", "other") + ".then(answer => answer.status)") == 400


def crowded(home: Household) -> None:
    """Files that lack space beside each other get one more attempt, alone."""
    home.open(f"/files{ALBUM}")
    home.browser.run("""{
        const run = UploadTransfer.prototype.run;
        window.attempts = [];
        let running = 0;
        UploadTransfer.prototype.run = async function (client) {
            const number = attempts.push(++running);
            try {
                await sleep(0);
                if (number <= 4) throw new UploadError(507, 'full');
                await run.call(this, client);
            } finally {
                running -= 1;
            }
        };
    }""")
    upload(home, a=1, b=1, c=1)
    home.browser.wait("document.querySelector('.total')?.textContent.startsWith('2 of 3 uploaded, 1 failed')")
    assert home.browser.run("attempts") == [1, 2, 3, 1, 1, 1]
    home.browser.click("#uploads .retry")
    await_status(home, "3 of 3 uploaded.")


def without_scripts(home: Household) -> None:
    home.browser.call("Emulation.setScriptExecutionDisabled", value=True)
    home.open("/files/family/")
    assert not home.has("#upload-folder")
    home.browser.click(".tools summary")
    home.browser.type("#more [name=name]", "Made")
    home.follow("#more button")
    assert "Made" in texts(home, "a.name")


def main() -> None:
    (login,) = json.loads(btrpc("--json", "login", "add", "/ann", "--create", "--logins", "logins"))["logins"]
    btrpc("trash", "keep", "/", "30d")
    btrpc("mkdir", "-p", ALBUM)
    btrpc("share", "add", "/family", "/ann")
    btrpc("quota", "set", "/family", "50M")
    for name in PHOTOS:
        pathlib.Path(name).write_bytes(png(40, 30))
    btrpc("put", *PHOTOS, ALBUM)
    with web("--listen", "127.0.0.1:0", "--logins", "logins") as server, Browser(WIDTH, HEIGHT) as browser:
        browser.call("Security.setIgnoreCertificateErrors", ignore=True)
        home = Household(browser, server, {"ann": login["password"]})
        home.open("/")
        home.log_in("ann")
        try:
            for step in [album, details, trash, total, crowded, without_scripts]:
                step(home)
        except (AssertionError, RuntimeError):
            print(browser.text()[:3000], file=sys.stderr)
            raise
    print("ok")


if __name__ == "__main__":
    main()
