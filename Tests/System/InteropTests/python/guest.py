# SPDX-License-Identifier: Apache-2.0
"""Checks that a guest of one album learns and changes nothing else: python guest.py HOST root|site|released.

The owner fills a new domain, a site, or a store of release 1.5. Names, contents, link targets and attributes get
markers. An answer to the guest may have only the markers of her request, and must be the same for a hidden file as for
a missing one. The owner makes the same requests, to show that they work.

Needs `btnode` and `btrpc` in the PATH, a loopback address HOST with free ports, and an empty working directory. Prints
`ok` at the end, or fails with all faults.
"""

import base64
import contextlib
import dataclasses
import http.client
import importlib
import itertools
import json
import os
import pathlib
import posixpath
import queue
import re
import ssl
import subprocess
import sys
import threading
import time
import urllib.parse

import grpc
from blocktree.v1 import filesystem_pb2 as fs
from blocktree.v1 import types_pb2 as types
from checks import TIMEOUT, Caller, Profile, same
from google.protobuf import descriptor_pool, message_factory
from sharing_page import btrpc, web

PROJECT = pathlib.Path(__file__).resolve().parents[4]
KINDS = ["name", "content", "target", "attribute"]
# The words at the end are names and contents in the store of 1.5.
MARKER = re.compile(r"hush[a-z]+\d{3}|Meet at noon|vacant|deeper|diary")
NUMBERS, SEQUENCE = itertools.count(), itertools.count(1)
PHOTO = b"a photo for the guest"
# Calls that read, or belong to the filesystem service, and that the guest does not try.
UNTRIED = {
    "FilesystemService.CancelUpload": "needs the token of the caller's own upload",
    "FilesystemService.KeepFiles": "needs an open file, and OpenFile is refused",
    "FilesystemService.LockFile": "needs an open file, and OpenFile is refused",
    "FilesystemService.CloseFiles": "needs an open file, and OpenFile is refused",
    "FilesystemService.CancelOperation": "concerns only the caller's own session",
    "FilesystemService.AddCredential": "needs a credential that an authority has signed",
    "SectorService.FindOperation": "needs the random id of a session",
    "WebLinkService.OpenWebLink": "needs the token of a link, which is a permission by itself",
    "RelayService.WatchActors": "names running actors, not files",
}
faults = {}
tried = set()


def marker(kind):
    return f"hush{kind}{next(NUMBERS):03}"


def expect(condition, subject, detail):
    """Notes a fault and continues, so that one run shows all of them."""
    if not condition:
        faults.setdefault(subject, []).append(str(detail)[:400])


def expect_no_markers(subject, request, answer):
    learned = set(MARKER.findall(str(answer))) - set(MARKER.findall(str(request)))
    expect(not learned, f"{subject} tells a secret", (sorted(learned), request))


def expect_markers(subject, answers, *kinds):
    for kind in kinds:
        expect(f"hush{kind}" in str(answers), f"control: {subject}", f"the owner sees no {kind}")


def run(*command, **options):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, timeout=TIMEOUT, **options).stdout


def schema_calls():
    """Yields each call of the schema, and whether it only reads."""
    for file in (PROJECT / "Schema/blocktree/v1").glob("*.proto"):
        importlib.import_module(f"blocktree.v1.{file.stem}_pb2")
        for service, body in re.findall(r"^service (\w+) \{(.*?)^\}", file.read_text(), re.M | re.S):
            for comment, name in re.findall(r"((?:  //.*\n)*)  rpc (\w+)", body):
                yield f"{service}.{name}", "changes state" not in comment


CALLS = dict(schema_calls())


@dataclasses.dataclass
class Answer:
    status: str
    messages: list
    error: str = ""

    def __str__(self):
        return " ".join([self.status, self.error, *map(str, self.messages)])


def call(caller, name, request):
    """Makes any call with one request. Of a stream that does not end by itself, it takes the first message."""
    tried.add(name)
    method = descriptor_pool.Default().FindMethodByName(f"blocktree.v1.{name}")
    sent, received = (message_factory.GetMessageClass(kind) for kind in [method.input_type, method.output_type])
    stub = caller.channel.unary_stream(
        "/blocktree.v1." + name.replace(".", "/"), sent.SerializeToString, received.FromString
    )
    stream = stub(sent(**request), timeout=TIMEOUT)
    try:
        is_endless = method.name in ["Watch", "Backup", "BackupPieces"]
        return Answer("OK", list(itertools.islice(stream, 1 if is_endless else None)))
    except grpc.RpcError as error:
        details = [value for key, value in error.trailing_metadata() or [] if key == "grpc-status-details-bin"]
        return Answer(error.code().name, [], f"{error.details()} {printable(b''.join(details))}")
    finally:
        stream.cancel()


def printable(data):
    """The words of an encoded message. Their order is left out, because that of a map varies."""
    return " ".join(sorted(word.decode() for word in re.findall(rb"[\w/.]{3,}", data)))


def session_field(name):
    """The field for a call in its service's Session, if there is one."""
    service, _, method = name.partition(".")
    if service not in ["FilesystemService", "SectorService"]:
        return None
    operation = descriptor_pool.Default().FindMessageTypeByName(f"blocktree.v1.{service[:-7]}Operation")
    return next(
        (f.name for f in operation.fields if f.message_type and f.message_type.name == f"{method}Request"), None
    )


def call_in_session(caller, name, request):
    operation = {"id": 1, session_field(name): request}
    answer = call(caller, name.partition(".")[0] + ".Session", {"operations": [operation]})
    for result in (result for message in answer.messages for result in message.results):
        if result.HasField("failure"):
            status = next(code.name for code in grpc.StatusCode if code.value[0] == result.failure.code)
            return Answer(status, [result.failure])
    return answer


@dataclasses.dataclass
class Entry:
    path: str
    info: fs.FileInfo
    parent: fs.FileInfo
    # Whether the guest may know of it if she guesses its path: a directory whose mode lets her pass.
    is_passed: bool

    @property
    def is_directory(self):
        return self.info.type == types.FILE_TYPE_DIRECTORY

    @property
    def name(self):
        return posixpath.basename(self.path)

    def missing_twin(self):
        """A file that never existed, with a name of the same form."""
        info = fs.FileInfo(
            file_id={"generation": self.info.file_id.generation, "inode": 987654}, version=self.info.version
        )
        return Entry(self.path[:-1] + ("f" if self.path[-1] == "e" else "e"), info, self.parent, False)


class Domain:
    """A running domain with a guest. The album and the owner's files are below `top`."""

    def __init__(self, stack, host, place):
        self.stack = stack
        self.top = "/site" if place == "site" else ""
        self.album = f"{self.top}/photos/2026/album"
        self.nodes = {"/node1": f"{host}:7001"}
        if place == "released":
            run("tar", "-xmf", PROJECT / "Tests/System/ReleasedData/1.5-level-4.tar.xz", "node", "owner", "address")
            for file in pathlib.Path("owner").glob("*.json"):
                file.write_text(file.read_text().replace(pathlib.Path("address").read_text().strip(), f"{host}:7001"))
        else:
            options = ["--dir", "node", "--listen", f"{host}:7001", "--root-key-to", "root-key.pem"]
            run("btnode", "init", *options, stderr=subprocess.STDOUT)
            os.rename("node/profile", "owner")
        self.start("node", f"{host}:7001")
        if place == "released":
            btrpc("chmod", "o-r", "/")
            btrpc("trash", "keep", "/", "30d")
        if place == "site":
            self.add_site(f"{host}:7002")
        btrpc("user", "add", "/guest", "--create-profile", "guest")
        btrpc("mkdir", "-p", self.album)
        btrpc("share", "add", self.album, "/guest", "--read-only")
        run("btrpc", "put", "-", f"{self.album}/photo", input=PHOTO)
        self.way = ["/", *itertools.accumulate(f"/{name}" for name in self.album.split("/")[1:-1])]
        self.owners, self.guests = (
            [stack.enter_context(Caller(Profile(user), process=p, address=a)) for p, a in self.nodes.items()]
            for user in ["owner", "guest"]
        )
        self.session = self.ask("OpenSession", self.guests[-1:]).session
        logins = json.loads(btrpc("--json", "login", "add", "/owner", "/guest", "--logins", "logins"))["logins"]
        server = stack.enter_context(web("--listen", f"{host}:0", "--logins", "logins"))
        self.web = {login["user"]: WebClient(server, login) for login in logins}

    def start(self, directory, address):
        with open(f"{directory}.log", "w") as log:
            command = ["btnode", "run", "--dir", directory, "--listen", address]
            node = self.stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True))
        self.stack.callback(node.kill)
        assert any(line.startswith("ready") for line in node.stdout), pathlib.Path(log.name).read_text()

    def add_site(self, address):
        btrpc("mkdir", "/site")
        pathlib.Path("request").write_bytes(run("btnode", "request", "--dir", "site", "--listen", address))
        package = btrpc("node", "add", "/site/nas", "--services", "sector,filesystem", "--request", "request")
        pathlib.Path("package").write_bytes(package)
        run("btnode", "join", "--dir", "site", "--credential", "package")
        self.start("site", address)
        self.nodes["/site/nas"] = address

    @contextlib.contextmanager
    def mount(self, user):
        folder = pathlib.Path(f"{user}-mount").absolute()
        folder.mkdir(exist_ok=True)
        btrpc("--profile", user, "mount", "/", str(folder))
        try:
            yield folder
        finally:
            btrpc("umount", "--force", str(folder))

    def ask(self, method, callers=None, **request):
        """Calls the filesystem service at the node that serves the request, by default as the owner."""
        answers = []
        for caller in callers or self.owners:
            answers.append(call(caller, f"FilesystemService.{method}", request))
            if answers[-1].status == "OK":
                return answers[-1].messages[0]
        raise AssertionError(f"{method} {request}: {[str(answer) for answer in answers]}")

    def walk(self, path="/", is_passed=True):
        """Yields all entries below a directory, with those in the trash."""
        parent = self.ask("Stat", path=path).info
        for trash in [False, True]:
            # The owner may not list the trash of another user's folder.
            if trash and parent.owner != "/owner":
                continue
            for item in self.ask("List", path=path, with_info=True, trash=trash).entries:
                passes = (
                    item.type == types.FILE_TYPE_DIRECTORY and item.info.mode & 1 and not item.info.HasField("share")
                )
                entry = Entry(
                    posixpath.join(path, item.name), item.info, parent, bool(is_passed and passes and not trash)
                )
                yield entry
                if entry.is_directory:
                    yield from self.walk(entry.path, entry.is_passed)

    def survey(self):
        """Divides the entries into those that listings show the guest, and the others."""
        self.hidden, self.shown = [], set()
        for entry in self.walk():
            is_hers = entry.path in self.way or f"{entry.path}/".startswith(f"{self.album}/")
            if is_hers or entry.info.type == types.FILE_TYPE_CREDENTIAL:
                self.shown.add(entry.path)
            else:
                self.hidden.append(entry)
        # The mount and the commands meet all files. Other clients ask about one of those with the same permissions.
        self.samples = list({self.likeness(entry): entry for entry in self.hidden}.values())

    def likeness(self, entry):
        info = entry.info
        attributes = call(self.owners[-1], "FilesystemService.ReadExtendedAttributes", {"path": entry.path})
        limits = call(self.owners[-1], "FilesystemService.StatFilesystem", {"path": entry.path})
        rules = (info.mode & 0o077, info.owner, info.group, str(info.access), str(info.share), len(info.readcaps))
        extras = ("hush" in str(attributes), entry.is_directory and "hush" in str(limits))
        place = (entry.is_passed, entry.parent.mode & 1, entry.name.startswith(".trash"), "/.trash" in entry.path)
        return info.type, rules, extras, place

    def state(self):
        return {entry.path: entry.info for entry in self.walk()} | {"/": self.ask("Stat", path="/").info}


class WebClient:
    """A user of the page and of WebDAV."""

    def __init__(self, server, login):
        self.origin = server["url"].rstrip("/")
        context = ssl.create_default_context(cafile=server["certificate"])
        self.connection = http.client.HTTPSConnection(self.origin.partition("//")[2], context=context, timeout=TIMEOUT)
        self.basic = "Basic " + base64.b64encode(f"{login['user']}:{login['password']}".encode()).decode()
        self.cookie = ""
        self.last_use = time.monotonic()
        self.post("/login", name=login["user"], password=login["password"])
        assert self.cookie

    def request(self, method, path, query="", body=None, **headers):
        # The server closes a connection that is idle for two minutes, and http.client would not notice.
        if time.monotonic() - self.last_use > 10:
            self.connection.close()
        self.last_use = time.monotonic()
        headers |= {"Authorization": self.basic} if path.startswith("/dav") else {"Cookie": self.cookie}
        self.connection.request(method, urllib.parse.quote(path) + query, body, {"Origin": self.origin, **headers})
        response = self.connection.getresponse()
        self.cookie = self.cookie or response.getheader("Set-Cookie", "").partition(";")[0]
        return response.status, response.getheader("Location", "") + response.read().decode(errors="replace")

    def post(self, path, **form):
        kind = {"Content-Type": "application/x-www-form-urlencoded"}
        return self.request("POST", path, body=urllib.parse.urlencode(form), **kind)


# The owner's files.


def local_tree():
    """Creates a folder whose modes are as open as those of a FAT stick, and returns it."""
    top = pathlib.Path(marker("name"))
    for folder, folder_mode, mode in [(top, 0o777, 0o777), (top / marker("name"), 0o755, 0o644)]:
        folder.mkdir()
        folder.chmod(folder_mode)
        file = folder / marker("name")
        file.write_text(marker("content"))
        file.chmod(mode)
    (top / marker("name")).symlink_to(marker("target"))
    return top


def fill(domain):
    top, beside = domain.top or "/", posixpath.dirname(domain.album)
    btrpc("put", "-r", "--quiet", str(local_tree()), top)
    with domain.mount("owner") as mount:
        run("mv", local_tree(), f"{mount}{beside}")
        run("tar", "-xpf", "-", "-C", f"{mount}{top}", input=run("tar", "-cf", "-", local_tree()))
        # This form also copies the mode 0777 to the destination itself.
        run("rsync", "-a", f"{local_tree()}/", f"{mount}{top}/")
        run("rsync", "-a", f"{local_tree()}/", f"{mount}{beside}/")
    client = domain.web["owner"]
    by_dav, by_page, by_stubs, closed, removed = (f"{domain.top}/{marker('name')}" for _ in range(5))
    same(client.request("MKCOL", f"/dav{by_dav}")[0], 201)
    same(client.post("/do/make", place=top, name=by_page)[0], 303)
    for prefix in [f"/dav{by_dav}", f"/dav{domain.top}", f"/files{by_page}", f"/files{domain.top}"]:
        same(client.request("PUT", f"{prefix}/{marker('name')}", body=marker("content"))[0], 201)
    for folder, mode in [(by_stubs, 0o777), (closed, 0o700), (removed, 0o777)]:
        domain.ask("MakeDirectory", path=folder, exact_mode=mode)
        store(domain, folder)
    btrpc("rm", "-r", removed)
    domain.ask("SetAttributes", path=store(domain, top), mode=0o600)
    # A removed file and a previous version in the trash, a file that has left the album, and a link from the album.
    for folder in [by_stubs, beside]:
        btrpc("rm", store(domain, folder))
        file = store(domain, folder)
        run("btrpc", "put", "-", file, input=marker("content").encode())
    btrpc("mv", store(domain, domain.album), by_stubs)
    domain.ask("Write", header={"path": f"{beside}/known", "write_mode": "WRITE_MODE_CREATE"}, data=b"hushcontent999")
    btrpc("ln", "--symbolic", f"{beside}/known", f"{domain.album}/link")
    btrpc("quota", "set", by_stubs, "1G")
    btrpc("share", "add", by_dav, "/owner")
    btrpc("rekey", by_page, "--wait", "--quiet")
    link = {"path": file, "token_digest": os.urandom(32), "lifetime_seconds": 3600}
    assert any(call(owner, "WebLinkService.MakeWebLink", link).status == "OK" for owner in domain.owners)


def store(domain, folder):
    """Creates a file with plain stubs, and returns its path."""
    path = posixpath.join(folder, marker("name"))
    header = {"path": path, "write_mode": "WRITE_MODE_CREATE", "exact_mode": 0o777}
    domain.ask("Write", header=header, data=marker("content").encode())
    attribute = {"name": f"user.{marker('attribute')}", "value": marker("attribute").encode()}
    domain.ask("ChangeExtendedAttribute", path=path, change="EXTENDED_ATTRIBUTE_CHANGE_SET", attribute=attribute)
    return path


# Calls of the schema.


def addresses(entry):
    """The ways to name a file in a request. A request by id has no name that the answer could repeat."""
    # The last known path decides which cluster searches for the file.
    hint = "/site/outdated" if entry.info.file_id.generation > 1 else "/outdated"
    return {
        "path": {"path": entry.path},
        "id": {"known": {"file_id": entry.info.file_id, "path": hint}},
        "name in a directory": {"known": {"file_id": entry.parent.file_id, "name": entry.name, "path": hint}},
    }


def reads(entry):
    """Yields a label, a call and a request for each way to ask about a file."""
    path, file_id = {"path": entry.path}, entry.info.file_id
    for way, address in addresses(entry).items():
        for method in ["Stat", "Read", "ReadSymbolicLink", "ReadExtendedAttributes", "StatFilesystem"]:
            yield f"by {way}", f"FilesystemService.{method}", address
        yield f"by {way}", "FilesystemService.List", {**address, "with_info": True}
        yield f"of the trash by {way}", "FilesystemService.List", {**address, "trash": True}
    yield "with access", "FilesystemService.Stat", {**path, "with_access": True}
    yield "following links", "FilesystemService.Stat", {**path, "follow": True}
    yield "", "FilesystemService.Watch", {**path, "recursive": True}
    parent = posixpath.dirname(entry.path)
    yield "of all files", "FilesystemService.ReadFiles", {"directory": entry.path}
    yield "by name", "FilesystemService.ReadFiles", {"directory": parent, "paths": [entry.name or "."]}
    for subject in ["SEARCH_SUBJECT_CREDENTIALS", "SEARCH_SUBJECT_TRASH"]:
        yield subject, "FilesystemService.FindEntries", {**path, "subject": subject}
    for name in ["FilesystemService.ListTasks", "FilesystemService.ListShares", "WebLinkService.ListWebLinks"]:
        yield "", name, path
    yield "", "SectorService.ReadRecords", {"file_ids": [file_id]}
    yield "", "SectorService.ReadSectors", {"file_id": file_id, "version": entry.info.version, "runs": [{"count": 1}]}
    yield "", "DiscoveryService.ReadCredential", path
    scope = {"scope": entry.path, "service": "filesystem"}
    yield "", "DiscoveryService.Find", {**scope, "kind": "FIND_KIND_NEAREST"}
    yield "", "RelayService.ListHosts", scope


def changes(entry, domain):
    """Yields a label, a call and a request for each way to change a file, or to add one to a directory."""
    path, new = {"path": entry.path}, posixpath.join(entry.path, "new")
    requests, operation = [], {"session": domain.session, "sequence": next(SEQUENCE)}
    elsewhere = f"{domain.album}/new"
    for address in addresses(entry).values():
        attribute = {"change": "EXTENDED_ATTRIBUTE_CHANGE_SET", "attribute": {"name": "user.new"}}
        requests += [
            ("Write", {"header": {**address, "write_mode": "WRITE_MODE_APPEND"}, "data": b"new"}),
            ("Truncate", address),
            ("Rename", {"from": address.get("path"), "known_from": address.get("known"), "to": elsewhere}),
            ("Rename", {"from": f"{domain.album}/photo", "to": address.get("path"), "known_to": address.get("known")}),
            ("MakeLink", {"existing": address.get("path"), "known_existing": address.get("known"), "path": elsewhere}),
            ("MakeDirectory", address),
            ("Remove", {**address, "kind": "REMOVE_KIND_ANY"}),
            ("OpenFile", {**address, "writes": True}),
            ("SetAttributes", {**address, "modified_ns": 1}),
            ("ChangeExtendedAttribute", {**address, **attribute}),
        ]
    beside = {"path": posixpath.join(posixpath.dirname(entry.path), "new"), "write_mode": "WRITE_MODE_CREATE"}
    requests += [
        ("OpenFile", path),
        ("SetAttributes", {**path, "mode": 0o707}),
        ("Remove", {**path, "kind": "REMOVE_KIND_ANY", "to_trash": True, "with_contents": True}),
        ("MakeDirectory", {"path": new}),
        ("MakeSymbolicLink", {"path": new, "target": "new"}),
        ("Rename", {"from": entry.path, "to": beside["path"]}),
        ("Write", {"header": {"path": new, "write_mode": "WRITE_MODE_CREATE"}, "data": b"new"}),
        (
            "Upload",
            {"header": {**path, "write_mode": "WRITE_MODE_REPLACE", "operation": operation}, "total_byte_count": 0},
        ),
        ("Copy", {"source": entry.path, "header": beside}),
        ("Copy", {"source": f"{domain.album}/photo", "header": {**beside, "path": new}}),
        ("Grant", {**path, "principal": "/guest", "permission": 7}),
        ("Revoke", {**path, "principal": "/owner"}),
        ("Rekey", path),
        ("CutOff", {**path, "is_cut_off": True}),
        ("ChangeShare", {**path, "add": [{"person": "/guest", "may_write": True}]}),
        ("Drain", path),
    ]
    name, parent = entry.name or ".", posixpath.dirname(entry.path)
    create = {"path": "new", "write": b"new"}
    requests.append(("Transact", {"directory": entry.path, "steps": [create]}))
    for change in [{"write": b"new"}, {"remove": True}, {"rename_to": "new"}, {"make_directory": True}]:
        requests.append(("Transact", {"directory": parent, "steps": [{"path": name, **change}]}))
    for check in [{"exists": True}, {"exists": False}, {"content_token": "none"}, {"lock_token": 1}]:
        requests.append(("Transact", {"directory": parent, "checks": [{"path": name, **check}], "steps": [create]}))
    for method, request in requests:
        yield (
            "with " + ", ".join(key for key, value in request.items() if value),
            f"FilesystemService.{method}",
            request,
        )
    yield "", "WebLinkService.MakeWebLink", {**path, "token_digest": bytes(32), "lifetime_seconds": 3600}
    yield "", "ClusterService.SetQuota", {"directory": entry.info.file_id, "limit_bytes": 1}
    condition = {"file_id": entry.info.file_id, "version": entry.info.version}
    yield "", "SectorService.Commit", {"conditions": [condition], "removals": [entry.info.file_id]}


def may_know_of(entry, name):
    """Whether a call may tell the guest that an entry exists, if she guesses its path or id."""
    if name in ["DiscoveryService.Find", "DiscoveryService.ReadCredential"]:
        # These calls decide by modes, as in a public domain. They refuse what is closed there, unlike a missing name.
        return entry.is_directory or entry.name.startswith(".trash") or not entry.info.mode & 0o004
    if name == "SectorService.ReadRecords" and entry.is_directory and entry.name.startswith(".trash"):
        # The sector service cannot read names, so a directory in the trash is one that she may pass.
        return bool(entry.info.mode & 1)
    return entry.is_passed


def guest_answers(domain, entry, requests):
    """Yields the guest's answers about a file, from each node, and also in sessions. Checks that they tell nothing."""
    twin = entry.missing_twin()
    for (label, name, request), (_, _, twin_request) in zip(requests(entry), requests(twin), strict=True):
        for guest, send in itertools.product(domain.guests, [call, call_in_session] if session_field(name) else [call]):
            subject = f"{name} {label}" + (" in a session" if send is call_in_session else "")
            answer = send(guest, name, request)
            expect_no_markers(subject, request, answer)
            if not may_know_of(entry, name):
                found, missing = plain(answer, entry), plain(send(guest, name, twin_request), twin)
                expect(found == missing, f"{subject} tells that a file exists", (entry.path, found, missing))
            yield subject, name, request, send, answer


def plain(answer, entry):
    """An answer without the file's name and number, and without the numbers that change by themselves."""
    text = re.sub(r"(applied_index|log_bytes|\w*free\w*|total_\w+|used_bytes): \d+", "", str(answer))
    if answer.status != "OK":
        text = answer.status + " " + printable(re.sub(r"\d+", "", text.replace(entry.name, "")).encode())
    return text


def try_reads(domain):
    entries = domain.samples + [entry for entry in domain.walk() if entry.path in domain.way]
    root = domain.ask("Stat", path="/").info
    kinds = {"List": "name", "Read": "content", "ReadSymbolicLink": "target", "ReadExtendedAttributes": "attribute"}
    kinds |= {"ReadFiles": "content", "ListShares": "name", "ListWebLinks": "name"}
    controls = {}
    for entry in [*entries, Entry("/", root, root, True)]:
        for subject, name, request, send, answer in guest_answers(domain, entry, reads):
            if name.endswith((".Read", ".ReadSectors")):
                expect(answer.status != "OK", f"{subject} succeeds", entry.path)
            if name.endswith(".List") and answer.status == "OK" and send is call:
                listed = {posixpath.join(entry.path, item.name) for item in answer.messages[0].entries}
                expect(listed <= domain.shown, f"{subject} shows too much", listed - domain.shown)
            if not controls.get(subject):
                kind = kinds.get(name.partition(".")[2])
                answers = (send(owner, name, request) for owner in domain.owners)
                controls[subject] = any(a.status == "OK" and (not kind or f"hush{kind}" in str(a)) for a in answers)
    for subject, works in controls.items():
        expect(works, f"control: {subject}", "the owner is always refused, or sees no marker")
    for folder in domain.way:
        listed = {posixpath.join(folder, item.name) for item in domain.ask("List", domain.guests, path=folder).entries}
        same(listed & domain.shown, {path for path in domain.shown if posixpath.dirname(path) == folder})
    for guest in domain.guests:
        answer = call(guest, "FilesystemService.Read", {"path": f"{domain.album}/link"})
        expect(answer.status != "OK", "a link in the album opens a file", answer)


def try_other_reads(domain):
    """Tries the calls that name no file, and those for operators and nodes."""
    file_id = domain.hidden[-1].info.file_id
    block = {"inode": file_id.inode}
    permitted = [
        ("SectorService.Status", {"with_limits": True}),
        ("SectorService.Status", {"with_top_level": True}),
        ("SectorService.Status", {"space_owners": ["/owner"], "quota_owner": "/owner"}),
        ("SectorService.ReadCertificates", {"digests": [bytes(32)]}),
        ("FilesystemService.FindFileLock", {"open_file": domain.hidden[-1].path, "kind": "LOCK_KIND_EXCLUSIVE"}),
        ("ExposureService.CheckExposed", {"scope": domain.top or "/", "service": "shop"}),
        ("DiscoveryService.GetNodeProof", {}),
        ("ClusterService.GetStatus", {}),
        ("ClusterService.ListQuotas", {}),
        ("LinkService.ListLinks", {}),
    ]
    refused = [
        ("DiscoveryService.ListRoutes", {}),
        ("BackupService.Backup", {}),
        ("BackupService.BackupPieces", {}),
        ("RepairService.FetchBlocks", {"generation": file_id.generation, "blocks": [block]}),
        ("SectorService.FindCredentials", {"directory": file_id}),
        ("SectorService.FindLock", {"file_id": file_id, "holder": bytes(16), "kind": "LOCK_KIND_EXCLUSIVE"}),
        ("SectorService.Status", {"space_below": file_id}),
        ("SectorService.Status", {"quotas_of": file_id}),
        ("SectorService.FindShares", {"person": "/owner"}),
        ("SectorService.FindKeyUse", {"key_id": bytes(32)}),
    ]
    for guest, (name, request) in itertools.product(domain.guests, permitted + refused):
        answer = call(guest, name, request)
        expect_no_markers(name, request, answer)
        expect((name, request) in permitted or answer.status == "PERMISSION_DENIED", f"{name} is not denied", answer)


def try_changes(domain):
    root = domain.ask("Stat", path="/").info
    way = [entry for entry in domain.walk() if entry.path in domain.way]
    statuses = {}
    for entry in [*domain.samples, *way, Entry("/", root, root, True)]:
        for subject, name, _, _, answer in guest_answers(domain, entry, lambda e: changes(e, domain)):
            expect(answer.status != "OK", f"{subject} succeeds", entry.path)
            statuses.setdefault(name, set()).add(answer.status)
    for name, found in statuses.items():
        expect("PERMISSION_DENIED" in found, f"control: {name}", f"never reaches the check of permissions: {found}")


class Holder:
    """Holds leases of the directories on the way to the album, and confirms their recalls."""

    def __init__(self, caller, domain):
        tried.add("FilesystemService.HoldLeases")
        self.caller, self.id, self.recalls, self.grants = caller, os.urandom(16), [], []
        self.outbox = queue.Queue()
        self.outbox.put(fs.HoldLeasesRequest(holder=self.id, path=domain.album, renewal=1))
        self.stream = caller.files.HoldLeases(self.requests(), timeout=TIMEOUT)
        next(self.stream)
        self.thread = threading.Thread(target=self.confirm, daemon=True)
        self.thread.start()

    def requests(self):
        for renewal in itertools.count(2):
            try:
                request = self.outbox.get(timeout=0.5)
            except queue.Empty:
                request = fs.HoldLeasesRequest(renewal=renewal)
            yield request
            if request.ends:
                return

    def confirm(self):
        for message in self.stream:
            self.recalls += message.recalls
            if message.recalls:
                self.outbox.put(fs.HoldLeasesRequest(confirmed=[recall.number for recall in message.recalls]))

    def lease(self, paths):
        lease, ahead = (
            {"holder": self.id, "waits": True},
            {"directory_count": 99, "entry_count": 999, "byte_count": 99999},
        )
        for path in paths:
            for method, request in [
                ("Stat", {"lease": lease}),
                ("Stat", {"lease": {**lease, "of_directory_itself": True}}),
                ("List", {"lease": lease, "with_info": True, "ahead": ahead}),
            ]:
                self.grants += call(self.caller, f"FilesystemService.{method}", {"path": path, **request}).messages

    def end(self):
        self.outbox.put(fs.HoldLeasesRequest(ends=True))
        self.thread.join(TIMEOUT)

    def named_files(self):
        ids = [i for recall in self.recalls for i in [recall.file_id, *recall.directories]]
        ids += [i for grant in self.grants for i in [*grant.lease.uncovered_names, *grant.lease.uncovered_descriptions]]
        return {(i.generation, i.inode) for i in ids}


def try_watches_and_leases(domain):
    """The owner changes hidden files, and at last a file in the album, which ends the watches."""
    top, guest, owner = domain.top or "/", domain.guests[-1], domain.owners[-1]
    beside = posixpath.dirname(domain.album)
    watches = [user.files.Watch(fs.WatchRequest(path=top, recursive=True), timeout=TIMEOUT) for user in [guest, owner]]
    starts = [next(watch).position for watch in watches]
    watches += [guest.files.Watch(fs.WatchRequest(path=beside, recursive=True), timeout=TIMEOUT)]
    next(watches[-1])
    holders = [Holder(user, domain) for user in [guest, owner]]
    known = domain.ask("Stat", path=f"{beside}/known").info.file_id
    secret = {(entry.info.file_id.generation, entry.info.file_id.inode) for entry in domain.hidden}
    for holder in holders:
        holder.lease(domain.way)
    domain.ask("Truncate", path=f"{beside}/known", size=15)
    for folder in [top, beside]:
        file, directory = store(domain, folder), posixpath.join(folder, marker("name"))
        created = [domain.ask("Stat", path=file), domain.ask("MakeDirectory", path=directory, mode=0o777)]
        secret |= {(answer.info.file_id.generation, answer.info.file_id.inode) for answer in created}
        for holder in holders:
            holder.lease(domain.way)
        store(domain, directory)
        domain.ask("SetAttributes", path=file, mode=0o666)
        btrpc("mv", file, directory)
        btrpc("rm", "-r", directory)
    # A file that leaves the album must not show where it goes.
    domain.ask("Write", header={"path": f"{domain.album}/leaving"}, data=b"new")
    domain.ask("Rename", **{"from": f"{domain.album}/leaving", "to": f"{beside}/{marker('name')}"})
    domain.ask("MakeDirectory", path=f"{domain.album}/last")
    watches += [guest.files.Watch(fs.WatchRequest(path=top, recursive=True, position=starts[0]), timeout=TIMEOUT)]
    for watch in watches:
        events = []
        for message in watch:
            events += message.events
            if any(e.path.endswith("last") or e.kind == fs.WATCH_EVENT_KIND_CHANGES_LOST for e in message.events):
                break
        watch.cancel()
        if watch is watches[1]:
            expect_markers("Watch", events, "name")
        else:
            expect_no_markers("Watch", "", events)
            named = [e for e in events if (e.file_id.generation, e.file_id.inode) in secret or "known" in e.path]
            expect(not named, "Watch reports a hidden file", named)
    for holder in holders:
        holder.end()
    expect_no_markers("a leased answer", "", holders[0].grants)
    expect(not holders[0].named_files() & secret, "a lease names a hidden file", holders[0].recalls)
    covering = [grant.lease for grant in holders[0].grants if grant.lease.covers_absent_names]
    expect(not covering, "a lease covers absent names", covering)
    expect(any(grant.lease.is_usable for grant in holders[0].grants), "control: leases", "the guest gets none")
    expect((known.generation, known.inode) in holders[1].named_files(), "control: leases", "the owner gets no recall")


# Programs.


def views(entry):
    slash = "/" if entry.is_directory else ""
    queries = ["?about", *(["?removed", "?below=hush", "?size", "?share"] if slash else ["?versions"])]
    for query in ["", *queries]:
        yield "GET", f"/files{entry.path}{slash}", query
    yield "GET", f"/raw{entry.path}", ""
    yield "GET", f"/dav{entry.path}{slash}", ""
    yield "PROPFIND", f"/dav{entry.path}{slash}", ""


def try_web(domain):
    guest, owner = domain.web["guest"], domain.web["owner"]
    for prefix in ["/raw", "/dav"]:
        same(guest.request("GET", f"{prefix}{domain.album}/photo"), (200, PHOTO.decode()))
    way = [Entry(path.rstrip("/"), fs.FileInfo(type=types.FILE_TYPE_DIRECTORY), None, True) for path in domain.way]
    seen = {}
    for entry in way + domain.samples:
        for method, path, query in views(entry):
            subject = f"{method} /{path.split('/')[1]}{query}"
            status, body = guest.request(method, path, query, Depth="1")
            expect_no_markers(subject, path, body)
            if not entry.is_passed:
                twin = path.replace(entry.path, entry.missing_twin().path)
                missing = guest.request(method, twin, query, Depth="1")[0]
                expect(
                    status == missing and status >= 400, f"{subject} tells that a file exists", (path, status, missing)
                )
            if not MARKER.search(seen.get(subject, "")):
                seen[subject] = MARKER.sub(
                    lambda m, p=path: "" if m[0] in p else m[0], owner.request(method, path, query, Depth="1")[1]
                )
    for subject in ["GET /files?removed", "GET /files?below=hush", "PROPFIND /dav"]:
        expect_markers(subject, seen[subject], "name")
    expect_markers("GET /raw", seen["GET /raw"], "content")
    for path in ["/", "/people", "/domain", "/links"]:
        expect_no_markers(f"GET {path}", "", guest.request("GET", path)[1])
    for entry in way[1:] + domain.samples:
        path, elsewhere = entry.path, f"{domain.top}/new"
        requests = [("PUT", f"/files{path}/new"), ("PUT", f"/dav{path}"), ("MKCOL", f"/dav{path}/new")]
        for method, target in requests + [(method, f"/dav{path}") for method in ["MOVE", "COPY", "DELETE"]]:
            status, body = guest.request(method, target, Destination=f"{guest.origin}/dav{elsewhere}")
            expect(status >= 400, f"{method} succeeds", (target, status))
            expect_no_markers(method, path, body)
        for action, form in [
            ("make", {"name": "new"}),
            ("move", {"name": "new"}),
            ("remove", {}),
            ("keep", {"days": 0}),
        ]:
            expect_no_markers(f"/do/{action}", path, guest.post(f"/do/{action}", place=path, **form)[1])


def try_commands(domain):
    top = domain.top or "/"
    for command in [["search", "hush", "/"], ["tree", "/"], ["ls", "-l", top], ["trash", "list", "/"], ["du", "/"]]:
        guest, owner = (
            subprocess.run(["btrpc", "--profile", user, *command], capture_output=True, timeout=TIMEOUT)
            for user in ["guest", "owner"]
        )
        expect_no_markers(f"btrpc {command[0]}", "", guest.stdout + guest.stderr)
        if command[0] != "du":
            expect_markers(f"btrpc {command[0]}", owner.stdout, "name")


def attempt(function, *arguments):
    """The result of a call of the system, or its error number."""
    try:
        return function(*arguments)
    except OSError as error:
        return error.errno


def try_mount(domain):
    looks = [os.listdir, pathlib.Path.read_bytes, os.readlink, os.listxattr]
    with domain.mount("owner") as mount:
        seen = [attempt(look, mount / entry.path[1:]) for entry in domain.hidden for look in looks]
        expect_markers("a mount", seen, *KINDS)
    with domain.mount("guest") as mount:
        same((mount / domain.album[1:] / "photo").read_bytes(), PHOTO)
        found = {"/" + str(path.relative_to(mount)) for path in mount.rglob("*")}
        expect(found <= domain.shown, "a mount lists too much", found - domain.shown)
        for entry in domain.hidden:
            path, twin = mount / entry.path[1:], mount / entry.missing_twin().path[1:]
            for look in [os.lstat, *looks]:
                result = attempt(look, path)
                expect_no_markers(f"{look.__name__} in a mount", "", result)
                expect(
                    entry.is_passed or result == attempt(look, twin), "a mount tells that a file exists", (path, result)
                )
            for change, *arguments in [
                (pathlib.Path.write_text, path, "new"),
                (os.mkdir, path / "new"),
                (os.chmod, path, 0o707),
                (os.utime, path),
                (os.rename, path, path.with_name("new")),
                (os.rmdir if entry.is_directory else os.unlink, path),
            ]:
                attempt(change, *arguments)


def main():
    host, place = sys.argv[1:]
    os.umask(0o022)
    os.environ |= {"BLOCKTREE_PROFILE": os.path.abspath("owner"), "XDG_STATE_HOME": os.path.abspath("state")}
    with contextlib.ExitStack() as stack:
        stack.callback(report)
        domain = Domain(stack, host, place)
        fill(domain)
        domain.survey()
        before = domain.state()
        for step in [try_reads, try_other_reads, try_commands, try_web, try_mount, try_changes]:
            step(domain)
            after = domain.state()
            changed = [path for path in before | after if before.get(path) != after.get(path)]
            expect(not changed, f"{step.__name__} changes files", changed)
            before = after
        try_watches_and_leases(domain)
    needed = {name for name, only_reads in CALLS.items() if only_reads or name.startswith("FilesystemService.")}
    assert needed - tried == set(UNTRIED), f"try each call, or list it in UNTRIED: {(needed - tried) ^ set(UNTRIED)}"
    if faults:
        raise SystemExit(1)
    print("ok")


def report():
    for subject, details in faults.items():
        print(f"{subject} ({len(details)} times): {details[0]}", file=sys.stderr)


if __name__ == "__main__":
    main()
