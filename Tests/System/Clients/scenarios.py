# SPDX-License-Identifier: Apache-2.0
"""The table of scenarios, in the order of the duties in Sources/Clients/README.md."""

import contextlib
import json
import os
import select
import socket
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

from domains import Domain, HiddenDomain, ProxiedDomain, ReplicatedDomain, name_processes
from driver import Driver, Request
from expectations import HANG_SECONDS, eventually, expect, expect_equal
from nameserver import NameServer
from scene import Scene

KIB, MIB = 1 << 10, 1 << 20
# A client sends at most 24 MiB beyond the stored bytes, so some are stored when it has sent this many.
BEYOND_WINDOW = 28 * MIB
FORMER = b"the former content"

Play = Callable[[Scene, Driver], None]


@dataclass(frozen=True)
class Scenario:
    play: Play
    domain: type[Domain]
    suits_member: bool
    #: False for duties that the local endpoint leaves to its caller.
    suits_endpoint: bool


TABLE: list[Scenario] = []


def scenario(
    domain: type[Domain] = ProxiedDomain, *, needs_owner: bool = False, needs_library: bool = False
) -> Callable[[Play], None]:
    def add(play: Play) -> None:
        suits_endpoint = not needs_library and not play.__name__.startswith("channel_")
        TABLE.append(Scenario(play, domain, domain is ProxiedDomain and not needs_owner, suits_endpoint))

    return add


# Paths and redirects


@scenario()
def bad_paths_are_refused(scene: Scene, client: Driver) -> None:
    scene.put(scene.file, FORMER)
    for path in ["a.txt", ".", "a/b", "/a\0b", "/" + "n" * 256, "/long" * 1000]:
        client.start("stat", path).fails("INVALID_PATH")
        client.start("write", path, text="new").fails("INVALID_PATH")
        client.start("rename", path, to="b.txt").fails("INVALID_PATH")
        client.start("rename", scene.file, to=path).fails("INVALID_PATH")
    expect_equal(scene.content(scene.file), FORMER)


@scenario()
def refusals_have_their_reason(scene: Scene, client: Driver) -> None:
    source, _ = scene.source(2 * MIB)
    client.start("stat", scene.file).fails("NOT_FOUND")
    client.start("upload", scene.file + "/below", file=source).fails("NOT_FOUND")
    client.start("stream", scene.directory, file=source).fails("IS_DIRECTORY")
    client.start("append", scene.directory, text="new").fails("IS_DIRECTORY")
    client.do("write", scene.file, text="")
    client.start("mkdir", scene.file).fails("ALREADY_EXISTS")
    client.start("remove", scene.directory).fails("NOT_EMPTY")
    client.start("call", "/", service=scene.service, text="").fails("NO_SUCH_SERVICE")


@scenario(ReplicatedDomain)
def redirects_are_followed(scene: Scene, client: Driver) -> None:
    site = scene.site_directory()
    source, content = scene.source(2 * MIB)
    client.do("upload", f"{site}/a", file=source)
    # A new client does not know the route yet.
    scene.connect().do("append", f"{site}/a", text="x" * MIB)
    content += b"x" * MIB
    client.do("rename", f"{site}/a", to=f"{site}/b")
    expect_equal(scene.content(f"{site}/b"), content)
    expect_equal(client.do("list", site), ["b"])
    client.start("rename", f"{site}/b", to=scene.file).fails("CROSS_GENERATION")
    scene.domain.btrpc("ln", "-s", site, scene.file)
    scene.expect_download(client, f"{scene.file}/b", content)
    unlock(lock(client, f"{site}/b"))
    scene.host(client, "/site")
    expect_equal(client.do("call", "/site", service=scene.service, text="hello"), "hello")
    client.do("remove", f"{site}/b")
    expect_equal(scene.names(site), [])


@scenario(ReplicatedDomain)
def redirected_stream_is_whole(scene: Scene, client: Driver) -> None:
    path = scene.site_directory() + "/file"
    source, content = scene.source(6 * MIB)
    client.do("stream", path, file=source)
    expect_equal(scene.content(path), content)


# Retries and operation ids


def without_answer(scene: Scene, client: Driver, is_done: Callable[[], bool], *request: str, **fields: Any) -> Request:
    """Starts a change, and returns when it is made and its answer is lost. The client must have a session."""
    scene.domain.proxy.lose_answers()
    change = client.start(*request, **fields)
    eventually("the change is made", is_done)
    return change


@scenario()
def lost_answers_change_names_once(scene: Scene, client: Driver) -> None:
    first, second = f"{scene.directory}/a", f"{scene.directory}/b"
    client.do("mkdir", scene.file)

    def check(names: list[str], *request: str, **fields: Any) -> None:
        change = without_answer(scene, client, lambda: scene.names() == names, *request, **fields)
        scene.domain.proxy.cut()
        change.succeeds()

    # Each of these would fail the second time.
    check(["a", "file"], "mkdir", first)
    check(["b", "file"], "rename", first, to=second)
    check(["file"], "remove", second)


@scenario()
def retried_write_does_not_undo_a_later_one(scene: Scene, client: Driver) -> None:
    source, content = scene.source(10 * KIB)

    def check(written: bytes, op: str, **fields: Any) -> None:
        client.do(op, scene.file + "-first", **fields)
        change = without_answer(scene, client, lambda: scene.content(scene.file) == written, op, scene.file, **fields)
        scene.put(scene.file, b"later")
        scene.domain.proxy.cut()
        change.succeeds()
        expect_equal(scene.content(scene.file), b"later")

    scene.put(scene.file, FORMER)
    check(b"new", "write", text="new")
    check(content, "upload", file=source)


@scenario()
def retried_stream_does_not_undo_a_later_write(scene: Scene, client: Driver) -> None:
    source, content = scene.source(10 * KIB)
    client.do("stream", scene.file + "-first", file=source)
    # A client may need answers before it reads the source.
    stream = client.start("stream", scene.file, file=source, at=KIB, then="continue")
    stream.events("paused")
    scene.domain.proxy.lose_answers()
    stream.resume()
    eventually("the file is stored", lambda: scene.content(scene.file) == content)
    scene.put(scene.file, b"later")
    scene.domain.proxy.cut()
    stream.succeeds()
    expect_equal(scene.content(scene.file), b"later")


@scenario()
def lost_answer_appends_once(scene: Scene, client: Driver) -> None:
    client.do("append", scene.file, text="a")
    change = without_answer(scene, client, lambda: scene.content(scene.file) == b"ab", "append", scene.file, text="b")
    scene.domain.proxy.cut()
    change.succeeds()
    expect_equal(scene.content(scene.file), b"ab")


@scenario(ReplicatedDomain)
def changes_survive_the_leader(scene: Scene, client: Driver) -> None:
    source, content = scene.source(MIB + 1)
    is_working, is_killed = threading.Event(), threading.Event()

    def work(name: str) -> list[str]:
        files: list[str] = []
        is_last = False
        try:
            while not is_last:
                is_last = is_killed.is_set()
                folder = f"{scene.directory}/{name}{len(files)}"
                client.do("mkdir", folder)
                client.do("upload", f"{folder}/new", file=source)
                client.do("rename", f"{folder}/new", to=f"{folder}/file")
                client.do("write", f"{folder}/gone", text="")
                client.do("remove", f"{folder}/gone")
                client.do("append", scene.file, text=f"{folder}/file\n")
                files.append(f"{folder}/file")
                is_working.set()
        finally:
            is_working.set()
        return files

    with ThreadPoolExecutor(3) as pool:
        results = pool.map(work, "abc")
        try:
            is_working.wait()
            scene.domain.kill_leader()
        finally:
            is_killed.set()
    stored = sorted(file for files in results for file in files)
    expect_equal(scene.content(*stored), content * len(stored))
    expect_equal(sorted(scene.content(scene.file).decode().split()), stored)


@scenario(ReplicatedDomain)
def workers_store_all_their_files(scene: Scene, client: Driver) -> None:
    site = scene.site_directory()
    paths = [f"{site}/{number}" for number in range(32)]
    client.do("write", paths[0], text=paths[0])
    client.do("workers", paths=paths[1:-1])
    client.do("write", paths[-1], text=paths[-1])
    expect_equal(len(scene.names(site)), len(paths))
    expect_equal(scene.content(*paths), "".join(paths).encode())
    client.start("workers", paths=[f"{site}/missing/file"]).fails("NOT_FOUND")


@scenario()
def overtaken_upload_succeeds(scene: Scene, client: Driver) -> None:
    source, content = scene.source(6 * MIB)
    empty, _ = scene.source(0)
    slow = client.start("stream", scene.file, file=source, at=5 * MIB, then="continue")
    slow.events("paused")
    # A session remembers 1,024 operations, and a page has 1,000 names.
    names = [str(number) for number in range(1040)]
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda name: client.do("upload", f"{scene.directory}/{name}", file=empty), names))
    slow.resume()
    slow.succeeds()
    expect_equal(scene.content(scene.file), content)
    expect_equal(sorted(client.do("list", scene.directory)), sorted([*names, "file"]))


# Unknown outcomes


def connect_impatiently(scene: Scene) -> Driver:
    """A client with a session, and with a timeout that is short enough to wait for."""
    client = scene.connect(timeout=3)
    eventually("the client has a session", lambda: not client.start("write", scene.file, text="").error())
    return client


@scenario()
def unanswered_change_may_be_done(scene: Scene, _: Driver) -> None:
    client = connect_impatiently(scene)
    change = without_answer(scene, client, lambda: scene.names() == [], "remove", scene.file)
    scene.domain.proxy.cut(refuse=True)
    change.fails(may_be_done=True)


@scenario(needs_owner=True)
def expired_call_may_be_done(scene: Scene, client: Driver) -> None:
    host = scene.host(client)
    connect_impatiently(scene).start("call", "/", service=scene.service, text="pause").fails(may_be_done=True)
    host.events("paused")


# Transfers


@scenario()
def files_of_all_sizes_are_whole(scene: Scene, client: Driver) -> None:
    for size in [0, 1, 128 * KIB, MIB + 1]:
        source, content = scene.source(size)
        client.do("upload", f"{scene.file}-uploaded", file=source)
        client.do("stream", scene.file, file=source)
        expect_equal(scene.content(scene.file, f"{scene.file}-uploaded"), content * 2)
        expect_equal(client.do("stat", scene.file), size)
        scene.expect_download(client, scene.file, content)


def check_abandoned_streams(scene: Scene, client: Driver, incident: str) -> None:
    source, _ = scene.source(2 * MIB)
    scene.put(scene.file, FORMER)
    for at in [0, 1, 4, 100, KIB, 128 * KIB, 300_000, 2 * MIB]:
        for path in [scene.file, scene.file + "-new"]:
            stream = client.start("stream", path, file=source, at=at, then=incident)
            stream.events("paused")
            # On an idle connection, a wrong normal end of the stream is likely to overtake the cancellation.
            expect_equal(client.do("stat", scene.file), len(FORMER))
            stream.resume()
            stream.fails(may_be_done=None)
    expect_equal(scene.content(scene.file), FORMER)
    expect_equal(scene.names(), ["file"])


@scenario()
def broken_source_stores_nothing(scene: Scene, client: Driver) -> None:
    check_abandoned_streams(scene, client, "fail")


@scenario()
def cancelled_upload_stores_nothing(scene: Scene, client: Driver) -> None:
    check_abandoned_streams(scene, client, "cancel")


@scenario()
def interrupted_transfers_of_a_file_are_whole(scene: Scene, client: Driver) -> None:
    source, content = scene.source(8 * MIB)
    proxy = scene.domain.proxy
    proxy.cut_after(6 * MIB)
    client.do("upload", scene.file, file=source)
    expect(not proxy.is_cut_pending, "the upload was not interrupted")
    expect_equal(scene.content(scene.file), content)
    proxy.cut_after(3 * MIB)
    scene.expect_download(client, scene.file, content)
    expect(not proxy.is_cut_pending, "the download was not interrupted")


def check_interrupted_stream(scene: Scene, client: Driver, at: int, interrupt: Callable[[], None]) -> None:
    source, content = scene.source(at + MIB)
    scene.put(scene.file, FORMER)
    stream = client.start("stream", scene.file, file=source, at=at, then="continue")
    stream.events("paused")
    interrupt()
    stream.resume()
    stream.succeeds()
    expect_equal(scene.content(scene.file), content)


@scenario()
def stream_survives_an_early_interruption(scene: Scene, client: Driver) -> None:
    check_interrupted_stream(scene, client, 256 * KIB, scene.domain.proxy.cut)


@scenario(ReplicatedDomain)
def stream_survives_the_leader(scene: Scene, client: Driver) -> None:
    check_interrupted_stream(scene, client, BEYOND_WINDOW, scene.domain.kill_leader)


def interrupt_upload(scene: Scene, client: Driver, op: str, source: str) -> Request:
    """Starts an upload, and returns during an outage that has begun after some bytes were stored."""
    scene.domain.proxy.cut_after(BEYOND_WINDOW, refuse=True)
    upload = client.start(op, scene.file, file=source)
    eventually("the upload is interrupted", lambda: not scene.domain.proxy.is_cut_pending)
    return upload


@scenario()
def uploads_resume(scene: Scene, client: Driver) -> None:
    source, content = scene.source(BEYOND_WINDOW + MIB + 1)
    proxy = scene.domain.proxy
    for op in ["upload", "stream"]:
        upload = interrupt_upload(scene, client, op, source)
        expect_equal(scene.names(), [])
        proxy.sent_byte_count = 0
        proxy.cut()
        upload.succeeds()
        expect(proxy.sent_byte_count < 27 * MIB, f"{op} has sent {proxy.sent_byte_count} bytes after the outage")
        expect_equal(scene.content(scene.file), content)
        client.do("remove", scene.file, permanent=True)


@scenario(needs_library=True)
def changed_source_is_not_joined_to_its_beginning(scene: Scene, client: Driver) -> None:
    source, content = scene.source(BEYOND_WINDOW + 8 * MIB)
    scene.put(scene.file, FORMER)
    upload = interrupt_upload(scene, client, "upload", source)
    status, changed = os.stat(source), b"new" + content[3:-3] + b"new"
    with open(source, "r+b") as file:
        file.write(changed)
    os.utime(source, ns=(status.st_atime_ns, status.st_mtime_ns))
    scene.domain.proxy.cut()
    allowed = [FORMER] if upload.error() else [content, changed]
    expect(scene.content(scene.file) in allowed, "the file mixes two versions of its source")


@scenario()
def abandoned_upload_frees_its_pieces(scene: Scene, client: Driver) -> None:
    source, _ = scene.source(BEYOND_WINDOW)
    scene.domain.btrpc("quota", "set", scene.directory, "1G")
    for incident in ["cancel", "fail"]:
        stream = client.start("stream", scene.file, file=source, at=BEYOND_WINDOW, then=incident)
        stream.events("paused")
        eventually("pieces are stored", lambda: scene.used_byte_count() > MIB)
        stream.resume()
        stream.fails(may_be_done=None)
        eventually("the pieces are deleted", lambda: scene.used_byte_count() < MIB)


def check_interrupted_download(scene: Scene, client: Driver, interrupt: Callable[[], None]) -> Request:
    """Holds up a download at a pipe. A download that succeeds must deliver the original content."""
    _, content = scene.source(24 * MIB)
    scene.put(scene.file, content)
    path = scene.folder / "pipe"
    os.mkfifo(path)
    with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb", buffering=0) as pipe:
        download = client.start("download", scene.file, file=str(path))
        received = bytearray()
        while select.select([pipe], [], [], HANG_SECONDS)[0] and (data := pipe.read(64 * KIB)):
            if not received:
                interrupt()
            received += data
    expect_equal(bytes(received), content[: len(received)] if download.error() else content)
    return download


@scenario(ReplicatedDomain)
def download_survives_the_leader(scene: Scene, client: Driver) -> None:
    check_interrupted_download(scene, client, scene.domain.kill_leader).succeeds()


@scenario()
def download_does_not_mix_versions(scene: Scene, client: Driver) -> None:
    def interrupt() -> None:
        scene.put(scene.file, b"shorter")
        scene.domain.proxy.cut()

    if (download := check_interrupted_download(scene, client, interrupt)).error():
        download.fails("CONFLICT")


# Trash, conditional writes and locks


@scenario()
def replaced_and_removed_files_are_kept(scene: Scene, client: Driver) -> None:
    other = scene.file + "-other"
    scene.put(scene.file, b"1")
    client.do("write", scene.file, text="22")
    client.do("upload", scene.file, file=scene.source(3)[0])
    client.do("stream", scene.file, file=scene.source(4)[0])
    client.do("write", other, text="55555")
    client.do("rename", other, to=scene.file)
    client.do("remove", scene.file)
    expect_equal(scene.trash(), [("removed", 5)] + [("version", size) for size in range(1, 5)])
    # The items in its trash must not prevent this.
    client.do("remove", scene.directory)


@scenario()
def permanent_changes_keep_nothing(scene: Scene, client: Driver) -> None:
    other = scene.file + "-other"
    client.do("write", scene.file, text="1")
    client.do("write", scene.file, text="22", permanent=True)
    client.do("write", other, text="333")
    client.do("rename", other, to=scene.file, permanent=True)
    scene.put(scene.file, b"4444")
    expect_equal(scene.trash(), [("version", 3)])
    client.do("remove", scene.file, permanent=True)
    expect_equal((scene.names(), scene.trash()), ([], []))


@scenario()
def only_an_unchanged_file_is_replaced(scene: Scene, client: Driver) -> None:
    scene.put(scene.file, FORMER)
    client.do("stat", scene.file)
    writes = {text: client.start("write", scene.file, text=text, if_unchanged=True) for text in "abcd"}
    winners = [text for text, write in writes.items() if not write.error()]
    expect_equal(winners, [scene.content(scene.file).decode()])
    for text in writes.keys() - winners:
        writes[text].fails("FILE_CHANGED")
    client.do("stat", scene.file)
    client.do("remove", scene.file)
    client.start("write", scene.file, text="new", if_unchanged=True).fails("FILE_CHANGED")
    expect_equal(scene.names(), [])


def lock(client: Driver, path: str, **options: bool) -> Request:
    held = client.start("lock", path, **options)
    held.events("paused")
    return held


def unlock(held: Request) -> int:
    """Returns the fencing token."""
    held.events("paused")
    held.resume()
    held.succeeds()
    return held.events("locked")[0]


@scenario()
def locks_exclude_and_tokens_grow(scene: Scene, client: Driver) -> None:
    scene.put(scene.file, FORMER)
    first = lock(client, scene.file)
    second = client.start("lock", scene.file, wait=True)
    client.start("lock", scene.file).fails("LOCKED")
    client.start("lock", scene.file, shared=True).fails("LOCKED")
    expect_equal(second.events("locked", 0), [])
    expect(0 < unlock(first) < unlock(second), "the fencing token has not grown")
    readers = [lock(client, scene.file, shared=True) for _ in range(2)]
    client.start("lock", scene.file).fails("LOCKED")
    for reader in readers:
        unlock(reader)
    scene.domain.btrpc("lock", "--wait", 0, scene.file, "--", "true")
    expect_equal(scene.content(scene.file), FORMER)


@scenario(needs_library=True)
def waiter_locks_the_file_that_has_the_path_now(scene: Scene, client: Driver) -> None:
    scene.put(scene.file, FORMER)
    first = lock(client, scene.file)
    second = client.start("lock", scene.file, wait=True)
    client.start("lock", scene.file).fails("LOCKED")
    scene.put(scene.file, b"new")
    unlock(first)
    second.events("paused")
    client.start("lock", scene.file).fails("LOCKED")
    unlock(second)


# Watches


@scenario()
def many_watches_block_nothing(scene: Scene, client: Driver) -> None:
    # A connection has 256 streams.
    watches = []
    for _ in range(270):
        watches.append(client.start("watch", scene.directory))
        watches[-1].events("watching")
    client.do("write", scene.file, text="new")
    scene.expect_download(client, scene.file, b"new")
    for watch in watches:
        expect_equal(watch.events("changed")[0], scene.file)


@scenario()
def watch_reports_changes_of_an_outage(scene: Scene, client: Driver) -> None:
    watch = client.start("watch", scene.directory)
    watch.events("watching")
    scene.domain.proxy.cut(refuse=True)
    scene.put(scene.file, b"new")
    scene.domain.proxy.cut()
    expect(watch.events("changed")[0] in (scene.file, scene.directory), "the watch reports another path")


@scenario()
def watch_reports_a_directory_swapped_in_an_outage(scene: Scene, client: Driver) -> None:
    live, staged = f"{scene.directory}/live", f"{scene.directory}/staged"
    for directory in (live, staged):
        scene.domain.btrpc("mkdir", directory)
        scene.put(f"{directory}/settings", directory.encode())
    watch = client.start("watch", f"{live}/settings")
    watch.events("watching")
    scene.domain.proxy.cut(refuse=True)
    scene.domain.btrpc("mv", live, f"{scene.directory}/former")
    scene.domain.btrpc("mv", staged, live)
    scene.domain.proxy.cut()
    expect(watch.events("changed")[0] == f"{live}/settings", "the watch reports another path")


@scenario(ReplicatedDomain, needs_library=True)
def watch_lock_and_service_survive_the_leader(scene: Scene, client: Driver) -> None:
    scene.put(scene.file, FORMER)
    held = lock(client, scene.file)
    watch = client.start("watch", scene.directory)
    watch.events("watching")
    scene.host(client)
    scene.domain.kill_leader()
    client.do("mkdir", scene.file + "-new")
    watch.events("changed")
    client.start("lock", scene.file).fails("LOCKED")
    unlock(held)
    eventually("the service answers", lambda: client.do("call", "/", service=scene.service, text="again"))

    def outcomes() -> list[str]:
        return [outcome for _, outcome in client.do("call_all", "/", service=scene.service, text="all")]

    eventually("a call to all reports the dead process", lambda: outcomes() == ["all", "PEER_UNREACHABLE"])


# Messages


@scenario(needs_owner=True)
def sent_messages_are_handled_in_order(scene: Scene, client: Driver) -> None:
    host = scene.host(client)
    texts = ["pause", *map(str, range(20))]
    for text in texts:
        client.do("send", "/", service=scene.service, text=text)
    host.events("paused")
    host.resume()
    expect_equal(host.events("handled", 1 + len(texts)), ["ready", *texts])


@scenario(needs_owner=True)
def busy_service_refuses_messages_and_loses_none(scene: Scene, client: Driver) -> None:
    host = scene.host(client)
    client.do("send", "/", service=scene.service, text="pause")
    host.events("paused")
    count = 0
    while not (send := client.start("send", "/", service=scene.service, text=f"{count:<20000}")).error():
        count += 1
        expect(count <= 1100, "the service takes messages without a limit")
    send.fails("MAILBOX_FULL")
    host.resume()
    expect_equal([int(text) for text in host.events("handled", 2 + count)[2:]], list(range(count)))


@scenario(needs_owner=True)
def failed_calls_leave_the_service_running(scene: Scene, client: Driver) -> None:
    scene.host(client)
    for text in ["large", "refuse"]:
        client.start("call", "/", service=scene.service, text=text).fails("MESSAGE_REFUSED", may_be_done=None)
    client.start("call", "/", service=scene.service, text="x" * (MIB + 1)).fails("TOO_LARGE")
    expect_equal(client.do("call", "/", service=scene.service, text="x" * MIB), "x" * MIB)


@scenario(needs_owner=True)
def interrupted_call_is_not_retried(scene: Scene, client: Driver) -> None:
    host = scene.host(client)
    call = client.start("call", "/", service=scene.service, text="pause")
    host.events("paused")
    scene.domain.proxy.cut()
    call.fails(may_be_done=True)
    host.resume()
    eventually("the service answers", lambda: client.do("call", "/", service=scene.service, text="again"))
    expect_equal(len(host.events("paused")), 1)


@scenario(needs_owner=True)
def service_survives_an_orderly_restart(scene: Scene, client: Driver) -> None:
    scene.host(client)
    with scene.domain.stopped("/node1"):
        pass
    eventually("the service answers", lambda: client.do("call", "/", service=scene.service, text="again"))


@scenario(needs_owner=True, needs_library=True)
def hosting_needs_a_process(scene: Scene, client: Driver) -> None:
    client.start("host", scene.directory, service=scene.service).fails("PEER_UNREACHABLE")


@scenario(ReplicatedDomain, needs_library=True)
def messages_reach_the_nearest_host(scene: Scene, client: Driver) -> None:
    scope, message = scene.site_directory() + "/missing", {"service": scene.service, "nearest": True}
    client.start("call", scope, text="none", **message).fails("NO_SUCH_SERVICE")
    far = scene.host(client)
    expect_equal(client.do("call", scope, text="far", **message), "far")
    near = scene.host(client, "/site")
    client.start("call", scope, text="refuse", **message).fails("MESSAGE_REFUSED", may_be_done=None)
    client.do("send", scope, text="near", **message)
    expect_equal(near.events("handled", 2), ["ready", "near"])
    expect_equal(far.events("handled", 2), ["ready", "far"])


@scenario(ReplicatedDomain, needs_library=True)
def nearest_skips_a_storage_only_site(scene: Scene, client: Driver) -> None:
    site, message = f"{scene.directory}/rented", {"service": scene.service, "nearest": True}
    scene.domain.add_site(f"{site}/disk-{scene.service}", services="sector")
    client.start("call", f"{site}/work", text="none", **message).fails("NO_SUCH_SERVICE")
    host = scene.host(client)
    for caller in [client, scene.guest()]:
        # The later calls start with a remembered route to the site.
        for scope in [f"{site}/work", site, f"{site}/work"]:
            expect_equal(caller.do("call", scope, text="call", **message), "call")
        caller.do("send", f"{site}/work", text="send", **message)
    expect_equal(sorted(host.events("handled", 9)), ["call"] * 6 + ["ready"] + ["send"] * 2)


@scenario(ReplicatedDomain, needs_library=True)
def nearest_skips_a_stopped_site(scene: Scene, client: Driver) -> None:
    scope, message = scene.site_directory(), {"service": scene.service, "nearest": True}
    scene.host(client)
    with scene.domain.stopped("/site/node4"):
        expect_equal(client.do("call", scope, text="far", **message), "far")


@scenario(ReplicatedDomain, needs_library=True)
def messages_reach_all_hosts_once(scene: Scene, client: Driver) -> None:
    def outcomes(op: str, text: str) -> list[str]:
        return [outcome for _, outcome in client.do(op, "/", service=scene.service, text=text)]

    client.start("call_all", "/site", service=scene.service, text="none").fails("NO_SUCH_SERVICE")
    hosts = [client.start("host", "/", service=scene.service) for _ in range(3)]
    eventually("all programs answer", lambda: outcomes("call_all", "refuse") == ["MESSAGE_REFUSED"] * 3)
    expect_equal(outcomes("call_all", "call"), ["call"] * 3)
    expect_equal(outcomes("send_all", "send"), [""] * 3)
    for host in hosts:
        expect_equal(host.events("handled", 2), ["call", "send"])


@scenario(ReplicatedDomain)
def messages_reach_a_private_site(scene: Scene, client: Driver) -> None:
    scene.host(client, "/site")
    guest = scene.guest_of_private_site()
    guest.start("list", "/site").fails("PERMISSION_DENIED")
    expect_equal(guest.do("call", "/site", service=scene.service, text="hello"), "hello")


# Profiles


def remembered(scene: Scene) -> set[str]:
    """The addresses that btrpc finds in the memory of the client's profile."""
    shown = json.loads(scene.domain.run("btrpc", "--profile", scene.profile, "profile", "show", "--json"))
    return {entry.split()[0] for entry in shown["remembered"]}


def unused_address(scene: Scene) -> tuple[socket.socket, str]:
    """An address that refuses connections until its socket listens."""
    port = scene.enter_context(socket.socket())
    port.bind(("127.0.0.1", 0))
    return port, f"127.0.0.1:{port.getsockname()[1]}"


@scenario(ReplicatedDomain)
def members_found_by_dns_are_remembered(scene: Scene, _: Driver) -> None:
    addresses = {scene.domain.address(member) for member in ReplicatedDomain.MEMBERS}
    dns = scene.enter_context(NameServer(scene.domain.address("/node2")))
    name_processes(scene.profile, {"/node1": unused_address(scene)[1]}, dns="example.test")
    (scene.profile / "members.json").write_text('{"origin": [')
    scene.connect(dns_server=dns.address).do("stat", "/")
    eventually("all members are remembered", lambda: remembered(scene) == addresses)
    dns.query_count = 0
    scene.connect(dns_server=dns.address).do("mkdir", scene.file)
    expect_equal(dns.query_count, 0)


@scenario()
def slow_dial_finishes_while_others_are_tried(scene: Scene, _: Driver) -> None:
    (slow, first), (silent, second) = unused_address(scene), unused_address(scene)
    slow.listen()
    silent.listen()
    scene.connect().do("stat", "/")  # Without a saved proof, Python needs a second connection.
    name_processes(scene.profile, {"/node1": first, "/other": second})
    request = scene.connect().start("stat", "/")
    expect(select.select([silent], [], [], HANG_SECONDS)[0], "the client has not dialled the second address")
    # Only the first connection ever gets an answer.
    scene.domain.proxy.adopt(slow.accept()[0])
    request.succeeds()


@scenario()
def read_only_memory_tries_a_silent_address_last(scene: Scene, _: Driver) -> None:
    (port, silent), (other_port, other) = unused_address(scene), unused_address(scene)
    port.listen()
    other_port.listen()
    name_processes(scene.profile, {"/node1": silent})
    members = [{"path": "/node1", "address": address} for address in (other, scene.domain.address("/node1"))]
    memory = json.dumps({"origin": [silent], "members": members, "silent": {silent: int(time.time())}})
    file = scene.profile / "members.json"
    file.write_text(memory)
    scene.profile.chmod(0o500)
    scene.callback(scene.profile.chmod, 0o700)
    request = scene.connect().start("mkdir", scene.file)
    dialled = select.select([port, other_port], [], [], HANG_SECONDS)[0]
    expect(other_port in dialled, "the client has dialled the silent address first")
    request.succeeds()
    expect_equal(file.read_text(), memory)


# Channels to exposed servers

OK, CANCELLED, DEADLINE_EXCEEDED, PERMISSION_DENIED, UNAVAILABLE = 0, 1, 4, 7, 14
#: The requests and answers of a call of each kind.
ECHOES = {
    "Unary": (["a"], ["a"]),
    "Collect": (["a", "", "c"], ["3"]),
    "Expand": (["abc"], ["a", "b", "c"]),
    "Chat": (["a", "b"], ["a", "b"]),
}


def start_echo(scene: Scene, client: Driver, method: str, scope: str = "/", **fields: Any) -> Request:
    return client.start("grpc", scope, service=scene.service, method=method, **{"texts": ECHOES[method][0], **fields})


def expect_status(call: Request, code: int, **fields: str) -> None:
    status, expected = call.succeeds(), {"code": code, **fields}
    expect(expected.items() <= status.items(), f"expected {expected}, found {status}")


def check_echo(scene: Scene, client: Driver, method: str, scope: str = "/") -> None:
    call = start_echo(scene, client, method, scope)
    expect_status(call, OK)
    expect_equal(call.events("answer"), ECHOES[method][1])


def open_chat(scene: Scene, client: Driver, then: str = "continue", **fields: Any) -> Request:
    chat = start_echo(scene, client, "Chat", then=then, **fields)
    chat.events("paused")
    chat.events("answer", 2)
    return chat


@scenario(needs_owner=True)
def channel_passes_all_kinds_of_calls(scene: Scene, client: Driver) -> None:
    server = scene.exposed_server()
    metadata = {"echo": "hi", "blocktree-scope": "/x", "blocktree-service": "x", "blocktree-caller": "/ann"}
    for method, (_, answers) in ECHOES.items():
        call = start_echo(scene, client, method, metadata=metadata)
        expect_status(call, OK, header="hi", trailer="HI")
        expect_equal(call.events("answer"), answers)
    expect_status(start_echo(scene, client, "Collect", texts=[]), OK)
    expect_equal(server.texts(), [texts for texts, _ in ECHOES.values()] + [[]])
    expect_equal({call.metadata["blocktree-caller"] for call in server.calls}, {"/owner"})


@scenario(ReplicatedDomain)
def channel_repeats_no_error_of_a_server(scene: Scene, client: Driver) -> None:
    server = scene.exposed_server()
    check_echo(scene, client, "Unary")
    for code, metadata in [
        (12, {"code": "UNIMPLEMENTED", "text": "not this colour"}),
        (14, {"code": "UNAVAILABLE", "text": "failed to connect to all addresses"}),
        (14, {"code": "UNAVAILABLE", "text": "stream terminated by RST_STREAM with error code: REFUSED_STREAM"}),
        (14, {"code": "UNAVAILABLE", "text": "passed on", "reason": "NOT_EXPOSED"}),
        (9, {"code": "FAILED_PRECONDITION", "text": "passed on", "reason": "REDIRECTED"}),
    ]:
        server.calls.clear()
        for method in ECHOES:
            call = start_echo(scene, client, method, metadata=metadata)
            expect_status(call, code, message=metadata["text"], reason="")
        expect_equal(len(server.calls), len(ECHOES))


@scenario(needs_owner=True)
def channel_passes_deadlines_and_cancellation(scene: Scene, client: Driver) -> None:
    server = scene.exposed_server()
    chat = open_chat(scene, client, then="cancel", metadata={"hang": "after"}, deadline=1000)
    # Libraries round a timeout up.
    expect(500 < server.calls[0].seconds_left < 1100, "the server has not got the deadline")
    chat.resume()
    expect_status(chat, CANCELLED)
    expect(server.calls[0].ended.wait(HANG_SECONDS), "the server's call is still running")
    expect_status(start_echo(scene, client, "Expand", metadata={"hang": "after"}, deadline=1), DEADLINE_EXCEEDED)


@scenario(ReplicatedDomain)
def channel_follows_redirects(scene: Scene, client: Driver) -> None:
    server = scene.exposed_server("/site")
    texts = [f"{number:04}" * 16 * KIB for number in range(96)]
    expect_status(start_echo(scene, client, "Collect", "/site", texts=texts), OK)
    for method in ECHOES:
        check_echo(scene, scene.connect(), method, "/site")
    expect_equal(server.texts(), [texts] + [texts for texts, _ in ECHOES.values()])


@scenario(ReplicatedDomain)
def channel_reaches_a_private_site(scene: Scene, _: Driver) -> None:
    scene.exposed_server("/site")
    check_echo(scene, scene.guest_of_private_site(), "Unary", "/site")


@scenario(HiddenDomain)
def channel_reaches_a_hidden_process(scene: Scene, client: Driver) -> None:
    server = scene.server()
    with scene.exposing(server, "/site"):
        for method in ECHOES:
            check_echo(scene, client, method, "/site")
    scene.domain.restart_site()
    with scene.exposing(server, "/site"):
        check_echo(scene, client, "Unary", "/site")


@scenario(ReplicatedDomain)
def channel_goes_on_at_another_process(scene: Scene, client: Driver) -> None:
    server = scene.exposed_server()
    chat = open_chat(scene, client, texts=["x" * 64 * KIB] * 2, metadata={"hang": "after"})
    scene.domain.kill_busiest()
    chat.resume()
    expect_status(chat, UNAVAILABLE)
    for method in ECHOES:
        check_echo(scene, client, method)
    expect_equal(len(server.calls), 1 + len(ECHOES))


@scenario(needs_owner=True)
def channel_repeats_no_call_whose_answer_is_lost(scene: Scene, client: Driver) -> None:
    server = scene.exposed_server()
    calls = [start_echo(scene, client, method, metadata={"hang": "before"}) for method in ("Chat", "Unary")]
    eventually("the server has both calls", lambda: len(server.calls) == 2)
    scene.domain.proxy.cut()
    for each in calls:
        expect(each.succeeds()["code"] not in (OK, DEADLINE_EXCEEDED), f"the call has ended with {each.succeeds()}")
    check_echo(scene, client, "Unary")
    expect_equal(len(server.calls), 3)


@scenario(needs_owner=True)
def channel_waits_for_a_restarted_server(scene: Scene, client: Driver) -> None:
    server = scene.server()
    with scene.exposing(server):
        check_echo(scene, client, "Unary")
    server.calls.clear()
    calls = [start_echo(scene, client, method) for method in ("Chat", "Unary")]
    status = start_echo(scene, client, "Expand", deadline=1).succeeds()
    expect(status["reason"] == "NOT_EXPOSED" or status["code"] == DEADLINE_EXCEEDED, f"found {status}")
    with scene.exposing(server):
        for call in calls:
            expect_status(call, OK)
    expect_equal(sorted(server.texts()), [["a"], ["a", "b"]])


@scenario(needs_owner=True)
def channel_reports_a_refused_caller(scene: Scene, client: Driver) -> None:
    server = scene.exposed_server("/", "--allow", "/ann")
    for method in ECHOES:
        expect_status(start_echo(scene, client, method), PERMISSION_DENIED, reason="PERMISSION_DENIED")
    expect_equal(server.calls, [])


# Mounts show the client's data


@scenario(needs_library=True)
def sendfile_in_a_mount_sends_appended_data(scene: Scene, client: Driver) -> None:
    client.do("write", scene.file, text="line\n")
    copy = scene.folder / "copy"
    with scene.mount() as folder:
        for count in range(1, 6):
            # Repeated reads get a lease, and then the kernel caches the size.
            for _ in range(3):
                expect_equal((folder / "file").read_bytes(), b"line\n" * count)
            client.do("append", scene.file, text="line\n")
            # Python's `open` would call fstat, which refreshes the size.
            source = os.open(folder / "file", os.O_RDONLY)
            with copy.open("wb") as target:
                while os.sendfile(target.fileno(), source, None, MIB):
                    pass
            os.close(source)
            expect_equal(copy.read_bytes(), b"line\n" * (count + 1))


@scenario(needs_library=True)
def saved_file_is_whole_offline(scene: Scene, client: Driver) -> None:
    def keeps(count: int) -> bool:
        status = scene.domain.run("btrpc", "mount", "--status", folder).decode()
        return f"{count} of {count} files are kept" in status

    _, content = scene.source(8 * MIB)
    client.do("write", scene.file, text=FORMER.decode())
    with scene.mount("--keep") as folder:
        eventually("the file is kept", lambda: keeps(1))
        with (folder / "file").open("wb") as file:
            # When the mount has copied a later file, it has also seen that this one is empty.
            client.do("write", scene.file + "-later", text="later")
            eventually("the later file is kept", lambda: keeps(2))
            file.write(content)
    scene.expect_download(client, scene.file, content)
    scene.domain.proxy.cut(refuse=True)
    with scene.mount("--keep", "--timeout", 1) as folder:
        found = None
        with contextlib.suppress(OSError):
            found = (folder / "file").read_bytes()
        if found != FORMER and (found is not None or keeps(2)):
            expect_equal(found, content)
