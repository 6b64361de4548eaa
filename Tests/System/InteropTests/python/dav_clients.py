# SPDX-License-Identifier: Apache-2.0
"""Replays the request sequences of WebDAV clients, as public descriptions give them. They are not recordings.

Each sequence has its own folder. A line is `[bob|page] METHOD NAME STATUS`, and then options after ` | `: a header,
`body TEXT`, `to NAME`, or `has PATTERN` for the answer. Ann sends it, or Bob by WebDAV or on the page. `{N}` is the
token of the sequence's Nth lock, from 0. A line `$ ARGUMENTS | OUTPUT` runs btrpc.
"""

import base64
import http.client
import json
import pathlib
import re
import socket
import subprocess
import sys
import time

ORIGIN = "https://files.example"
LOCK = '<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'
UPDATE = '<propertyupdate xmlns="DAV:" xmlns:Z="urn:schemas-microsoft-com:"><set><prop>%s</prop></set></propertyupdate>'
WORDS = {
    "nfc": "%C3%A9t%C3%A9",
    "nfd": "e%CC%81te%CC%81",
    "mixed": "%C3%A9te%CC%81",
    "windows_times": UPDATE
    % (
        "<Z:Win32CreationTime>Mon, 01 Jun 2020 09:00:00 GMT</Z:Win32CreationTime>"
        "<Z:Win32LastModifiedTime>Mon, 01 Jun 2020 10:00:00 GMT</Z:Win32LastModifiedTime>"
        "<Z:Win32FileAttributes>00000020</Z:Win32FileAttributes>"
    ),
    "rclone": "User-Agent: rclone/v1.73.3",
    "rclone_time": UPDATE % "<lastmodified>1546344000</lastmodified>",
    "quota": '<propfind xmlns="DAV:"><prop><quota-available-bytes/></prop></propfind>',
    "film": "x" * 600_000,
}

BEFORE_RESTART = """
    MKCOL /dav{dir} 201
    $ trash keep {dir} off
    PUT {nfc} 201 | body one
    $ chmod 600 {dir}/\xe9t\xe9
    DELETE {nfc} 204
    PUT random 201 | body one
    $ chmod 600 {dir}/random
    MOVE random 201 | to x.tmp
    PUT renamed 201 | body one
    $ chmod 600 {dir}/renamed
    MOVE renamed 201 | to renamed~
    PUT public 201 | body one
    DELETE public 204
"""

SEQUENCES = {
    "finder-copies": """
        PROPFIND ._a 404 | Depth: 0
        PUT a 201
        LOCK a 200 | Depth: 0 | Timeout: Second-600
        PUT ._a 201 | body attributes
        PUT ._a.jpg 201 | body attributes
        GET ._a.jpg 200 | has application/octet-stream
        PUT a 204 | If: ({0}) | Transfer-Encoding: chunked | X-Expected-Entity-Length: 3 | body one
        PUT a 400 | If: ({0}) | X-Expected-Entity-Length: 3 | has did not receive all
        UNLOCK a 204 | Lock-Token: {0}
        GET a 200 | has one$
    """,
    "mac-saves": """
        MKCOL {nfc} 201
        page PUT {nfc}/{nfc} 201 | body one
        PROPFIND {nfd}/ 207 | Depth: 1 | has /{nfd}/{nfc}<
        MKCOL {nfd} 405
        MKCOL {nfd}/{nfd}.sb-1f-Ab 201
        PUT {nfd}/{nfd}.sb-1f-Ab/{nfd} 201 | body two
        MOVE {nfd}/{nfd} 201 | to {nfd}/{nfd}.sb-1f-Cd
        MOVE {nfd}/{nfd}.sb-1f-Ab/{nfd} 201 | to {nfd}/{nfd}
        DELETE {nfd}/{nfd}.sb-1f-Cd 204
        DELETE {nfd}/{nfd}.sb-1f-Ab/ 204
        $ ls {dir}/\xe9t\xe9 | \xe9t\xe9
        $ versions {dir}/\xe9t\xe9/\xe9t\xe9 --show last | one
        page GET /raw{dir}/{mixed}/{nfd} 200 | has two$
    """,
    "unshared-grantee-saves": """
        PUT a 201 | body one
        $ chmod 777 {dir}
        $ chmod 600 {dir}/a
        $ grant {dir}/a /bob --permission rw
        bob PUT new 201 | body two
        bob MOVE a 201 | to old.tmp
        bob MOVE new 201 | to a
        GET a 200 | has two$
    """,
    "unshared-saves-span-a-restart": """
        PUT /dav/open/restart/{nfd} 201 | body two
        bob GET /dav/open/restart/{nfd} 403
        PUT /dav/open/restart/random 201 | body two
        bob GET /dav/open/restart/random 403
        PUT /dav/open/restart/public 201 | body two
        bob GET /dav/open/restart/public 200
        MOVE /dav/open/restart/public 201 | Destination: /dav/open/restart/renamed
        bob GET /dav/open/restart/renamed 403
    """,
    "unshared-office-drafts": """
        PUT a.doc 201 | body one
        PUT 20240101 201
        bob GET 20240101 200
        $ chmod 600 {dir}/a.doc
        PUT ~WRD1.tmp 201
        PUT ~WRD1.tmp 204 | body two
        bob GET ~WRD1.tmp 403
        MOVE a.doc 201 | to ~WRL2.tmp
        MOVE ~WRD1.tmp 201 | to a.doc
        MOVE a.doc 201 | to b.doc
        bob GET b.doc 403
        PUT 5F3A1000 201
        PUT 5F3A1000 204 | body new
        bob GET 5F3A1000 403
        MOVE 5F3A1000 201 | to open.xls
        bob GET open.xls 200
        PUT 5F3A2000 201 | body next
        MOVE 5F3A2000 204 | to open.xls
        PUT B2.tmp 201
        MOVE open.xls 204 | to B2.tmp
        bob GET B2.tmp 200 | has next$
    """,
    "unshared-mac-saves-a-package": """
        MKCOL a 201
        $ chmod 700 {dir}/a
        MKCOL a.sb-1 201
        MKCOL a.sb-1/a 201
        PUT a.sb-1/a/text 201 | body two
        bob GET a.sb-1/a/text 403
        MOVE a 201 | to a.sb-2
        MOVE a.sb-1/a 201 | to a
        bob GET a/text 403
        $ share add {dir}/a /bob
        MKCOL a.sb-3 409
        MOVE a 409 | to a.sb-3
    """,
    "unshared-word-saves-on-a-mac": """
        PUT a 201 | body one
        $ chmod 600 {dir}/a
        MKCOL a.sb-1 201
        PUT a.sb-1/.~WRD1 201 | body two
        bob GET a.sb-1/.~WRD1 403
        MOVE a 201 | to a.sb-1/~WRL2
        MOVE a.sb-1/.~WRD1 201 | to a | Overwrite: F
        GET a.sb-1/~WRL2 200 | has one$
        DELETE a.sb-1 204
        bob GET a 403
        $ --profile ann versions {dir}/a --show last | one
    """,
    "explorer-copies": """
        OPTIONS / 200 | has (?i)dav: 1, 2
        PROPFIND a 404 | Depth: 0 | Translate: f
        PUT a 201
        LOCK a 200 | Timeout: Second-3600
        HEAD a 200
        PUT a 204 | If: ({0}) | body one
        PROPPATCH a 207 | If: ({0}) | body {windows_times}
        UNLOCK a 204 | Lock-Token: {0}
        MOVE a 502 | Destination: https://files.example:444/dav{dir}/b
        MOVE a 201 | Overwrite: F | Destination: https://FILES.example:443/dav{dir}/b
        GET b 200 | has 01 Jun 2020 10:00:00 | has one$
    """,
    "office-saves-on-a-drive": """
        bob PUT a.xlsx 201 | body one
        LOCK a.xlsx 200
        PUT ~$a.xlsx 201 | body ann
        LOCK 5F3A1000 201
        PUT 5F3A1000 204 | If: ({1}) | body two
        MOVE a.xlsx 423 | to B2.tmp
        MOVE a.xlsx 412 | to B2.tmp | If: ({1})
        MOVE a.xlsx 201 | to B2.tmp | If: ({0}) | Overwrite: F
        MOVE 5F3A1000 201 | to a.xlsx | If: ({1}) | Overwrite: F
        LOCK a.xlsx 200
        DELETE B2.tmp 204
        DELETE ~$a.xlsx 204
        UNLOCK a.xlsx 204 | Lock-Token: {2}
        bob GET a.xlsx 200 | has two$
        $ versions {dir}/a.xlsx --show last | one
    """,
    "office-saves-directly": """
        PUT a.docx 201 | body one
        LOCK a.docx 200
        bob LOCK a.docx 423
        LOCK a.docx 200 | If: ({0})
        PUT a.docx 204 | If: ({0}) | body two
        LOCK a.tmp 201
        PUT a.tmp 204 | If: ({1}) | body three
        MOVE a.tmp 423 | to a.docx | If: ({1})
        MOVE a.tmp 204 | to a.docx | If: ({1}) ({0})
        bob PUT a.docx 423
        UNLOCK a.docx 204 | Lock-Token: {0}
        $ versions {dir}/a.docx --show last | two
    """,
    "keepass-saves": """
        bob PUT a.kdbx 201 | body one
        PUT a.kdbx.tmp 201 | body two
        GET a.kdbx 200
        DELETE a.kdbx 204
        MOVE a.kdbx.tmp 201 | to a.kdbx
        $ versions {dir}/a.kdbx --show last | one
        $ versions {dir}/a.kdbx --restore last
        bob GET a.kdbx 200 | has one$
    """,
    "rclone-sets-times": """
        PUT a 201 | X-OC-Mtime: 1591005600.5
        HEAD a 200 | has 01 Jun 2020
        PROPPATCH a 207 | body {rclone_time}
        HEAD a 200 | has 01 Jan 2019
    """,
    "rclone-meets-a-lock": """
        bob PUT a 201 | body one
        PROPFIND a 207 | {rclone} | Depth: 0
        bob LOCK a 200
        PUT a 423 | {rclone} | body ann
        bob PUT a 204 | If: ({0}) | body bob
        bob UNLOCK a 204 | Lock-Token: {0}
        DELETE a 409 | {rclone}
        PUT a 412 | {rclone} | body ann
        DELETE a 409 | {rclone}
        PROPFIND a 207 | {rclone} | Depth: 0
        PUT a 412 | {rclone} | body ann
        DELETE a 409 | {rclone}
        GET a 200 | {rclone} | has bob$
        PUT a 204 | {rclone} | body both
        PROPFIND a 207 | {rclone} | Depth: 0
        DELETE a 204 | {rclone}
    """,
    "rclone-runs-twice": """
        bob PUT a 201 | body one
        bob LOCK a 200
        PUT a 423 | {rclone} | body ann
        PUT a 423 | {rclone} | body ann
        bob UNLOCK a 204 | Lock-Token: {0}
        DELETE a 409 | {rclone}
        DELETE a 409 | {rclone}
        DELETE a 204 | {rclone}
    """,
    "rclone-checks-a-later-save": """
        PUT a 201 | {rclone} | body ann
        bob PUT a 204 | body longer
        PROPFIND a 207 | {rclone} | Depth: 0
        DELETE a 409 | {rclone}
        PUT a 412 | {rclone} | body ann
        GET a 200 | has longer$
    """,
    "unshared-rclone-conflicts": """
        PUT a.tar.gz 201 | body one
        $ chmod 600 {dir}/a.tar.gz
        PUT a.conflict1.tar.gz 201 | {rclone} | body two
        bob GET a.conflict1.tar.gz 403
        PUT a.conflicts.tar.gz 201
        bob GET a.conflicts.tar.gz 200
        MOVE a.tar.gz 201 | {rclone} | to a.conflict3.tar.gz
        PUT a.conflict2.tar.gz 201 | {rclone} | body three
        bob GET a.conflict2.tar.gz 403
        PUT .conflict1 201
    """,
    "rclone-removes-an-empty-folder": """
        MKCOL a 201
        $ ln -s missing {dir}/a/link
        PROPFIND a/ 207 | {rclone} | Depth: 1
        bob PUT a/b 201 | body bob
        DELETE a/ 412 | {rclone}
        bob DELETE a/b 204
        PROPFIND a/ 207 | {rclone} | Depth: 1
        DELETE a/ 204 | {rclone}
        MKCOL c 201
        PROPFIND c/ 207 | {rclone} | Depth: 1
        bob PUT c/b 201 | body bob
        DELETE c/ 412 | {rclone}
        PROPFIND c/ 207 | {rclone} | Depth: 1
        DELETE c/ 204 | {rclone}
    """,
    "rclone-meets-a-quota": """
        MKCOL a 201
        $ quota set {dir}/a 1M
        PUT a/b 201 | body one
        PROPFIND a/ 207 | {rclone} | Depth: 1
        PUT a/b 507 | {rclone} | body {film}{film}
        DELETE a/b 409 | {rclone}
        GET a/b 200 | has one$
        PUT a/b 204 | {rclone} | body two
        PUT a/b 507 | {rclone} | body {film}{film}
        DELETE a/b 204
        PUT a/b 201 | {rclone} | body three
    """,
    "any-client-cleans-up": """
        MKCOL a 201
        $ quota set {dir}/a 1M
        PUT a/b 201 | body one
        PUT a/b 507 | body {film}{film}
        DELETE a/b 409
        GET a/b 200 | has one$
        DELETE a/b 204
        PUT a/empty 201
        PUT a/empty 507 | body {film}{film}
        DELETE a/empty 204
    """,
    "unshared-pauses-in-a-save": """
        $ chmod 777 {dir}
        PUT a 201 | body one
        $ chmod 600 {dir}/a
        $ grant {dir}/a /bob --permission rw
        DELETE a 204
        sleep 16
        PUT a 201 | body two
        bob GET a 403
        bob PUT a 403 | body bob
    """,
    "unshared-grant-from-a-phone": """
        $ chmod 777 {dir}
        bob PUT a 201 | body one
        $ chmod 600 {dir}/a
        page POST /do/grant 400 | body place={dir}/a&principal=+&group=1
        GET a 403
        page POST /do/grant 303 | body place={dir}/a&principal=ann+
        GET a 200
    """,
    "moves-to-a-removed-name": """
        PUT a 201 | body one
        PUT b 201 | body two
        DELETE a 204
        MOVE b 201 | to a
        $ versions {dir}/a --show last | one
    """,
    "one-entry": """
        PUT {mixed} 201 | body one
        PUT {nfc} 412 | If-None-Match: *
        COPY {nfc} 403 | to {nfd}
        MOVE {nfd} 201 | to {nfc} | Overwrite: F
        $ ls {dir} | \xe9t\xe9
        $ ln -s . {dir}/here
        $ ln -s \xe9t\xe9 {dir}/link
        COPY {nfc} 403 | to here/{nfd}
        COPY {nfc} 403 | to link
        MOVE link 403 | to {nfc}
        MOVE {nfc} 201 | to here/{nfd}
        $ cat {dir}/e\u0301te\u0301 | one
    """,
    "link-stops-at-a-share": """
        MKCOL gifts 201
        $ share add {dir}/gifts /bob
        page POST /links{dir} 200 | body days=7
        page GET /files{dir}/ 200 | has >/bob, /owner</td>
    """,
    "free-space": """
        MKCOL a 201
        $ quota set {dir}/a 1M
        MKCOL a/b 201
        PUT a/b/film 201 | body {film}
        PUT elsewhere 201 | body {film}
        DELETE elsewhere 204
        PROPFIND a/ 207 | Depth: 0 | body {quota} | has bytes>4.....<
        DELETE a/b 204
        PROPFIND a/ 207 | Depth: 0 | body {quota} | has bytes>10.....<
        PUT a/film 201 | body {film}
        PROPFIND a/ 207 | Depth: 0 | body {quota} | has bytes>4.....<
    """,
    "page-honours-locks": """
        PUT {nfc} 201 | body one
        LOCK {nfd} 200
        page PUT {nfc} 423 | has /ann has locked
        page POST /do/move 409 | body place={dir}/{nfc}&name=b | has has locked
        page POST /do/remove 409 | body place={dir}/&sure=1 | has has locked
        GET {nfc} 200 | has one$
        $ share add /team /ann --read-only
        page PUT {nfd} 201 | body two
        GET {nfc} 200 | has two$
    """,
}


def send(method, target, headers, body=""):
    connection = http.client.HTTPConnection(sys.argv[1], timeout=120)
    connection.request(method, target, body.encode(), headers, encode_chunked="Transfer-Encoding" in headers)
    response = connection.getresponse()
    text = f"{response.headers}{response.read().decode()}"
    connection.close()
    return response, text


def log_in():
    """The headers of each sender."""
    ann, bob = (login["password"] for login in json.loads(pathlib.Path(sys.argv[2]).read_text())["logins"])
    response, _ = send("POST", "/login", {"Origin": ORIGIN}, f"name=bob&password={bob}")
    senders = {"page": {"Origin": ORIGIN, "Cookie": response.headers["Set-Cookie"].split(";")[0]}}
    for name, password in [("ann", ann), ("bob", bob)]:
        senders[name] = {"Authorization": "Basic " + base64.b64encode(f"{name}:{password}".encode()).decode()}
    return senders


def replay(line, folder, tokens, senders):
    first, *options = line.format(*tokens, dir=folder, **WORDS).split(" | ")
    words = first.split()
    if words[0] == "sleep":
        time.sleep(int(words[1]))
        return
    if words[0] == "$":
        output = subprocess.check_output(["btrpc", *words[1:]]).decode().strip()
        assert options in ([], [output]), (folder, line, output)
        return
    sender, method, name, status = ["ann", *words][-4:]
    headers, body, patterns = dict(senders[sender]), "", []
    for key, value in (option.split(" ", 1) for option in options):
        if key == "body":
            body = value
        elif key == "has":
            patterns.append(value)
        elif key == "to":
            headers["Destination"] = f"{ORIGIN}/dav{folder}/{value}"
        else:
            headers[key.rstrip(":")] = value
    target = name if name.startswith("/") else f"/{'files' if sender == 'page' else 'dav'}{folder}/{name}"
    response, text = send(method, target, headers, LOCK if method == "LOCK" and "If" not in headers else body)
    # On a busy machine, an action of the page ends in the background.
    if method == "POST" and response.status == 303:
        while "<progress" in (text := send("GET", response.headers["Location"], headers)[1]):
            pass
    else:
        assert response.status == int(status), (folder, line, response.status, text)
    assert all(re.search(pattern, text) for pattern in patterns), (folder, line, text)
    tokens += response.headers.get_all("Lock-Token", [])


def save_during_upload(senders: dict[str, dict[str, str]]) -> None:
    """Bob's save survives a running upload of rclone, whether the name was free or taken."""
    assert send("PUT", "/dav/team/taken", senders["bob"], "one")[0].status == 201
    headers = {**senders["ann"], "User-Agent": "rclone/v1.73.3", "Expect": "100-continue", "Content-Length": "3"}
    for target in ["/dav/team/free", "/dav/team/taken"]:
        connection = http.client.HTTPConnection(sys.argv[1], timeout=120)
        connection.request("PUT", target, headers=headers)
        # The server asks for the body after it has looked at the file.
        connection.sock.recv(1, socket.MSG_PEEK)
        send("PUT", target, senders["bob"], "bob")
        connection.send(b"ann")
        assert connection.getresponse().status == 412, target
        connection.close()
        assert send("GET", target, senders["bob"])[1].endswith("bob"), target


def main():
    senders = log_in()
    if sys.argv[3:] == ["before-restart"]:
        for line in BEFORE_RESTART.strip().splitlines():
            replay(line.strip(), "/open/restart", [], senders)
        return
    save_during_upload(senders)
    for name, lines in SEQUENCES.items():
        tokens = []
        for line in ["MKCOL /dav{dir} 201", *lines.strip().splitlines()]:
            replay(line.strip(), f"/open/{name}" if name.startswith("unshared") else f"/team/{name}", tokens, senders)


if __name__ == "__main__":
    main()
