# SPDX-License-Identifier: Apache-2.0
"""Uses the page of `btrpc web` in Chromium: python page.py URL FOLDER WEB.

`WebCommandTests` creates the files in the domain's directory WEB. FOLDER is for files of this machine. Prints `ok` at
the end, or fails with the reason.
"""

import html
import http.server
import pathlib
import struct
import sys
import threading
import urllib.parse
import zlib

from browser import Browser

WEB = sys.argv[-1]


def png(width, height):
    """Returns a picture as a PNG file."""
    def chunk(kind, data):
        return struct.pack(">I", len(data)) + kind + data + struct.pack(">I", zlib.crc32(kind + data))

    rows = b"".join(b"\0" + b"".join(bytes((x * 255 // width, y * 255 // height, 128)) for x in range(width))
                    for y in range(height))
    header = struct.pack(">IIBBBBB", width, height, 8, 2, 0, 0, 0)
    return b"\x89PNG\r\n\x1a\n" + chunk(b"IHDR", header) + chunk(b"IDAT", zlib.compress(rows)) + chunk(b"IEND", b"")


class LinkPage(http.server.BaseHTTPRequestHandler):
    """A page of another site, with a link to the address in its query."""

    def do_GET(self):
        target = urllib.parse.unquote(self.path.partition("?")[2])
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(f'<a href="{html.escape(target)}">open</a>'.encode())

    def log_message(self, *_):
        pass


def follow_links(browser, url):
    """Links on another site open the page: first with the link that works once, then with the cookie."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), LinkPage) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        origin = url.partition("/?")[0]
        for target in [url, origin + f"/files{WEB}/", url]:
            # For a browser, localhost and 127.0.0.1 are two sites.
            browser.open(f"http://localhost:{server.server_port}/?{urllib.parse.quote(target, safe='')}")
            browser.click("a")
            browser.wait(f"location.origin === '{origin}' && document.querySelector('table.files')")
        server.shutdown()
    browser.events.clear()


def names(browser):
    return browser.run("[...document.querySelectorAll('a.name')].map(a => a.textContent)")


def browse(browser, _):
    """Names in any writing system lead to their files, and names with HTML run no script."""
    browser.wait("document.querySelector('table.files')")
    assert "日本語" in names(browser), names(browser)
    assert browser.run("document.querySelectorAll('main script, main img').length") == 0
    browser.run("[...document.querySelectorAll('a.name')].find(a => a.textContent === '日本語').click()")
    browser.wait("decodeURI(location.pathname).endsWith('/日本語/')")
    assert names(browser) == ["قائمة.txt"], names(browser)
    browser.click("a.name")
    browser.wait("document.querySelector('pre.preview')?.textContent === 'مرحبا\\n'")


def keyboard(browser, _):
    """The Down and Enter keys open a directory."""
    browser.wait("document.querySelector('table.files')")
    browser.press("ArrowDown", 40)
    browser.press("ArrowDown", 40)
    second = names(browser)[1]
    assert browser.run("document.activeElement.textContent") == second
    browser.press("Enter", 13, "\r")
    browser.wait(f"!document.querySelector('table.files a.name') || location.pathname !== '/files{WEB}/'")
    assert second in browser.text()


def upload(browser, folder):
    """Chosen and dropped files are stored, folders with their contents. The page asks before it replaces a file."""
    (folder / "chosen.png").write_bytes(png(300, 200))
    (folder / "tree" / "below").mkdir(parents=True)
    (folder / "tree" / "below" / "größe.txt").write_text("dropped\n")
    browser.choose("#upload", [folder / "chosen.png"])
    browser.wait("[...document.querySelectorAll('a.name')].some(a => a.textContent === 'chosen.png')")
    browser.drop([folder / "tree"])
    browser.wait("[...document.querySelectorAll('a.name')].some(a => a.textContent === 'tree')")
    browser.choose("#upload", [folder / "chosen.png"])
    browser.wait("document.querySelector('#uploads')?.textContent.includes('exists already')")
    browser.click("#uploads button")
    browser.wait("document.querySelector('table.files') && !document.querySelector('#uploads li')")
    browser.open(browser.run("location.origin") + f"/files{WEB}/tree/below/")
    assert names(browser) == ["größe.txt"], names(browser)


def preview(browser, _):
    """The page shows a picture."""
    browser.open(browser.run("location.origin") + f"/files{WEB}/chosen.png")
    browser.wait("document.querySelector('img')?.complete")
    assert browser.run("document.querySelector('img').naturalWidth") == 300


def harmless(browser, _):
    """HTML pages and drawings of the domain run no scripts, however they are opened."""
    origin = browser.run("location.origin")
    browser.open(origin + f"/files{WEB}/drawing.svg")
    browser.wait("document.querySelector('img')?.complete")
    assert browser.run("document.querySelector('img').naturalWidth") > 0
    for name in ["drawing.svg", "page.html"]:
        kind = browser.run(f"fetch('/raw{WEB}/{name}').then(r => r.headers.get('content-disposition'))")
        assert kind.startswith("attachment"), kind
    before = len(browser.complaints())
    browser.run("""new Promise(done => {
        const script = document.createElement('script');
        script.onload = script.onerror = done;
        script.src = location.pathname.replace('/files/', '/raw/').replace(/[^/]*$/, 'evil.js');
        document.head.append(script);
    })""")
    assert browser.run("window.evil") is None
    # The browser has refused the script, and logged that.
    assert len(browser.complaints()) > before
    browser.events.clear()


def change(browser, _):
    """A directory can be made, renamed and removed by forms."""
    browser.type("input[name=name]", "new one")
    browser.press("Enter", 13, "\r")
    browser.wait("[...document.querySelectorAll('a.name')].some(a => a.textContent === 'new one')")
    browser.open(browser.run("location.origin") + f"/files{WEB}/new%20one/?about")
    browser.wait("document.querySelector('#walked')?.textContent.includes('0 files')")
    browser.type(".changes input[name=name]", "renamed")
    browser.press("Enter", 13, "\r")
    browser.wait("[...document.querySelectorAll('a.name')].some(a => a.textContent === 'renamed')")
    browser.click(f"input[value='{WEB}/renamed/']")
    browser.click("button[formaction='/do/remove']")
    browser.wait("document.querySelector('input[name=sure]')")
    browser.click("button.danger")
    browser.wait("document.querySelector('table.files')")
    assert "renamed" not in names(browser)


def domain(browser, _):
    """The page shows the domain, and updates it after a while."""
    browser.open(browser.run("location.origin") + "/domain")
    browser.wait("document.querySelector('.process.leader')")
    first = browser.run("document.querySelector('#domain > p:last-child time').dateTime")
    browser.wait(f"document.querySelector('#domain > p:last-child time').dateTime !== '{first}'")


def people(browser, _):
    browser.open(browser.run("location.origin") + "/people")
    browser.wait("document.querySelector('table.people')?.textContent.includes('/alice')")


def main():
    url, folder = sys.argv[1], pathlib.Path(sys.argv[2])
    with Browser() as browser:
        follow_links(browser, url)
        start = browser.run("location.origin") + f"/files{WEB}/"
        for check in [browse, keyboard, upload, preview, harmless, change, domain, people]:
            browser.open(start)
            try:
                check(browser, folder)
            except AssertionError as error:
                raise SystemExit(f"{check.__name__}: {error!r}\n{browser.text()[:3000]}") from error
            assert not browser.foreign_requests(), browser.foreign_requests()
            # Ignore refused uploads of existing files (status 412), which the browser logs as errors, too.
            complaints = [text for text in browser.complaints() if "412" not in text]
            assert not complaints, (check.__name__, complaints)
    print("ok")


if __name__ == "__main__":
    main()
