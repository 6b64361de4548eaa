# SPDX-License-Identifier: Apache-2.0
"""A copy of fsspec is closed to people who cannot read its original."""

import contextlib
from unittest import mock

import blocktree
import grpc
import pytest
from blocktree._copied_access import copy_mode, require_no_more_members
from blocktree._errors import make_error
from blocktree._moved_copy import MovedCopy
from blocktree.v1 import filesystem_pb2 as fs
from blocktree.v1.types_pb2 import FILE_TYPE_DIRECTORY, AccessEntry, Share
from fsspec import AbstractFileSystem


@pytest.mark.parametrize("deferred", [False, True])
def test_private_files_stay_private(
    bt: AbstractFileSystem, domain: blocktree.Domain, folder: str, deferred: bool
) -> None:
    if domain.stat(folder).HasField("share_permission"):
        pytest.skip("modes have no effect in a share")
    domain.make_directory(f"{folder}/a", mode=0o750)
    domain.write(f"{folder}/a/closed", b"1", mode=0o640)
    domain.write(f"{folder}/a/open", b"2")
    with bt.transaction if deferred else contextlib.nullcontext():
        bt.copy(f"{folder}/a", f"{folder}/b", recursive=True)
    assert [domain.stat(f"{folder}/{name}").mode for name in ("b", "b/closed", "b/open")] == [0o700, 0o600, 0o644]


def test_a_share_gets_no_further_readers() -> None:
    domain: mock.Mock = mock.Mock()
    target: fs.StatResponse = fs.StatResponse()
    domain._files.Stat.return_value = target
    original: fs.FileInfo = fs.FileInfo(
        type=FILE_TYPE_DIRECTORY, mode=0o755, share=Share(manager="/ann"), share_permission=7
    )
    assert copy_mode(domain, original, "/copy") == 0o700
    target.access.audience.share.manager = "/ann"
    require_no_more_members(domain, "/pay", original, "/copy")
    target.access.audience.share.members.add(person="/bob")
    with pytest.raises(blocktree.Error, match="other users could read"):
        require_no_more_members(domain, "/pay", original, "/copy")


@pytest.mark.parametrize(("source", "maxdepth"), [("pay/*", None), ("*/a", None), ("**/a", None), ("pay", 1)])
def test_a_search_checks_the_folders_of_its_files(
    bt: AbstractFileSystem, folder: str, source: str, maxdepth: int | None
) -> None:
    def refuse(_: object, directory: str, *__: object) -> None:
        if directory == f"{folder}/pay":
            raise PermissionError

    bt.pipe(f"{folder}/pay/a", b"1")
    with mock.patch("blocktree.fsspec.require_no_more_members", refuse):
        with pytest.raises(PermissionError):
            bt.copy(f"{folder}/{source}", f"{folder}/out/", recursive=bool(maxdepth), maxdepth=maxdepth)
        assert not bt.exists(f"{folder}/out")
        bt.copy(f"{folder}/pay/a", f"{folder}/out/")


def test_a_move_undoes_no_change_of_permissions() -> None:
    domain: mock.Mock = mock.Mock()
    domain.stub.return_value.ReadExtendedAttributes.return_value.attributes = []
    domain.stat.return_value = fs.FileInfo(mode=0o755)
    copy: MovedCopy = MovedCopy(domain, [mock.Mock(path="/pay", is_link=False, is_directory=True)], "/site")
    domain.stat.return_value = fs.FileInfo(mode=0o700)
    for step in (copy.store, lambda: copy.remove_originals(permanent=False)):
        with pytest.raises(blocktree.Error, match="permissions changed"):
            step()


@pytest.mark.parametrize("is_in_share", [False, True])
def test_a_moved_copy_gets_the_acl_only_outside_shares(is_in_share: bool) -> None:
    domain: mock.Mock = mock.Mock()
    domain.stub.return_value.ReadExtendedAttributes.return_value.attributes = []
    access: list[AccessEntry] = [AccessEntry(path="/bob", permission=4)]
    infos = {"/pay": fs.FileInfo(access=access), "/site": fs.FileInfo(share_permission=7 if is_in_share else None)}
    domain.stat.side_effect = lambda path, **_: infos[path]
    MovedCopy(domain, [mock.Mock(path="/pay", is_link=False, is_directory=True)], "/site").store()
    (request,) = domain.stub.return_value.SetAttributes.call_args.args
    assert (request.set_access, list(request.access)) == ((False, []) if is_in_share else (True, access))


def test_a_move_continues_after_a_handover():
    domain = mock.Mock()
    domain.profile.path = "/ann"
    domain.stat.return_value = fs.FileInfo(owner="/bob", mode=0o755, share_permission=7, version=3)
    entries = [mock.Mock(path="/pay", is_directory=True), mock.Mock(path="/pay/file", is_directory=False)]
    copy = MovedCopy(domain, entries, "/site")
    domain.stat.return_value = present = fs.FileInfo(owner="/ann", mode=0o700, share_permission=7, version=4)
    removed = []

    def remove(request):
        if request.HasField("expected") and request.expected.version != present.version:
            raise make_error("changed", grpc.StatusCode.FAILED_PRECONDITION, "FILE_CHANGED")
        removed.append(request.path)

    domain.stub.return_value.Remove = remove
    copy.remove_originals(permanent=False)
    assert removed == ["/pay/file", "/pay"]
    present.version += 1
    with pytest.raises(blocktree.Error, match="changed"):
        copy.remove_originals(permanent=False)
