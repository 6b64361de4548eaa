# SPDX-License-Identifier: Apache-2.0
"""Random operations of fsspec give the same results on bt:// and on local files."""

import contextlib
import glob
import os
import random
from unittest import mock

import blocktree
import pytest
from blocktree.v1.filesystem_pb2 import ReadSymbolicLinkRequest
from blocktree.v1.types_pb2 import FILE_TYPE_DIRECTORY, FILE_TYPE_SYMBOLIC_LINK
from fsspec.implementations.local import LocalFileSystem

SOAK = int(os.environ.get("BLOCKTREE_SOAK", 0))
SEEDS = [int(os.environ["BLOCKTREE_SEED"])] if "BLOCKTREE_SEED" in os.environ else range(80 * SOAK or 8)
FILES = ["a1", "a[1]", "a?", "b"]
DIRECTORIES = ["d1", "d[1]", "e"]
PATTERNS = ["*", "a*", "[ab]*", "?1"]


class Reference(LocalFileSystem):
    """The local filesystem, with the intended differences that the package's README lists."""

    is_copying = False

    def ls(self, path, detail=False, is_search=False, **options):
        def typed(entry):
            has_type = self.isfile if is_search and not self.is_copying else self.exists
            return self.info(entry["name"]) if has_type(entry["name"]) else entry

        entries = list(map(typed, super().ls(path, True)))
        return entries if detail else [each["name"] for each in entries]

    def walk(self, *arguments, **options):
        return super().walk(*arguments, **{**options, "is_search": True})

    def du(self, path):
        return sum(self.size(each) for each in self.find(path) if self.isfile(each))

    def glob(self, path, **options):
        root = os.path.dirname(path)
        while not self.exists(root):
            root = os.path.dirname(root)
        return super().glob(glob.escape(root) + path[len(root) :], **options)

    def copy(self, source, target, recursive):
        with mock.patch.object(self, "is_copying", True):
            self.copy_literally(source, target, recursive)

    def copy_literally(self, source, target, recursive):
        if not self.lexists(source) or not glob.has_magic(source):
            return super().copy(source, target, recursive)
        # Give the name no chance to act as a pattern.
        if self.isdir(target) or target.endswith("/"):
            target = os.path.join(target, os.path.basename(source))
        if recursive or not self.isdir(source):
            paths = self.find(self.info(source)["name"], withdirs=True)
            super().copy(paths, [target + path[len(source) :] for path in paths], recursive)

    get = put = copy

    def cp_file(self, source, target):
        self.info(source)
        super().cp_file(source, target)

    def rm(self, path, recursive):
        for each in [path] if self.lexists(path) else self.expand_path(path):
            super().rm(each, recursive or (self.isdir(each) and not self.ls(each)))

    def mv(self, source, target, recursive):
        if self.lexists(source):
            inside = self.isdir(target) or target.endswith("/")
            pairs = [(source, os.path.join(target, os.path.basename(source)) if inside else target)]
        else:
            paths = [each for each in self.expand_path(source) if recursive or self.islink(each) or self.isfile(each)]
            pairs = [(each, os.path.join(target, os.path.basename(each))) for each in paths]
        for path, new in pairs:
            if path != target.rstrip("/"):
                self.rename_or_merge(path, new, merges=path != source)

    def rename_or_merge(self, path, new, merges):
        if path == new:
            return
        if self.islink(path) and os.path.realpath(path) == new:
            raise FileExistsError(new)
        if merges and self.isdir(path) and not self.islink(path) and self.isdir(new):
            for name in os.listdir(path):
                self.rename_or_merge(f"{path}/{name}", f"{new}/{name}", merges)
            os.rmdir(path)
        else:
            os.makedirs(os.path.dirname(new), exist_ok=True)
            os.rename(path, new)


def local_state(path, root):
    if os.path.islink(path):
        return os.readlink(path).removeprefix(root)
    if os.path.isdir(path):
        return {name: local_state(f"{path}/{name}", root) for name in os.listdir(path)}
    with open(path, "rb") as file:
        return file.read()


def domain_state(domain, files, path, root, kind=FILE_TYPE_DIRECTORY):
    if kind == FILE_TYPE_SYMBOLIC_LINK:
        return files.ReadSymbolicLink(ReadSymbolicLinkRequest(path=path)).target.removeprefix(root)
    if kind == FILE_TYPE_DIRECTORY:
        return {
            each.name: domain_state(domain, files, f"{path}/{each.name}", root, each.type) for each in domain.list(path)
        }
    return domain.read(path)


def described(entry):
    return entry["name"], entry["type"], entry["type"] == "file" and entry["size"]


def outcome(action, filesystem, root):
    with contextlib.suppress(OSError, ValueError, blocktree.Error):
        return repr(action(filesystem, root)).replace(root, "")
    return "fails"


def random_name(choices, last):
    return "/".join(["/tree", *choices.choices(DIRECTORIES, k=choices.randrange(3)), choices.choice(last)])


def questions(choices, name):
    depth, flag = choices.choice([None, 1, 2]), choices.random() < 0.5
    pattern = random_name(choices, [*PATTERNS, "**", "*/", "*/a*", "**/a[1]", "a[[]1]"])
    start, end = choices.choice([None, 1, -5]), choices.choice([None, 6, -1, 99])
    return {
        "types": lambda fs, top: [test(top + name) for test in (fs.exists, fs.lexists, fs.isfile, fs.isdir)],
        "info": lambda fs, top: described(fs.info(top + name)),
        "ls": lambda fs, top: sorted(map(described, fs.ls(top + name, detail=True))),
        "du": lambda fs, top: fs.du(top + name),
        f"cat {start} {end}": lambda fs, top: fs.cat_file(top + name, start, end),
        f"find {depth} {flag}": lambda fs, top: fs.find(top + name, depth, flag),
        f"glob {pattern} {depth}": lambda fs, top: fs.glob(top + pattern, maxdepth=depth),
        f"walk {depth}": lambda fs, top: sorted(
            (a, sorted(b), sorted(c)) for a, b, c in fs.walk(top + name, depth, flag)
        ),
    }


def changes(choices, name, local, scratch):
    source = choices.choice([name, name, f"{os.path.dirname(name)}/{choices.choice(PATTERNS)}"])
    target = random_name(choices, [*DIRECTORIES, "new", "new", "new/"])
    recursive, data = choices.random() < 0.8, choices.randbytes(8)

    def get(fs, top):
        copy = f"{scratch}/{type(fs).__name__}"
        os.makedirs(copy)
        fs.get(top + source, copy, recursive)
        return sorted((path.removeprefix(copy), local_state(path, "")) for path in LocalFileSystem().find(copy))

    found = {
        "pipe": lambda fs, top: fs.pipe_file(top + target + "1", data),
        f"rm {source} {recursive}": lambda fs, top: fs.rm(top + source, recursive),
        f"copy {source} {target} {recursive}": lambda fs, top: fs.copy(top + source, top + target, recursive),
        f"get {source} {recursive}": get,
        f"put {source} {recursive}": lambda fs, top: fs.put(local + source, f"{top}/tree/{data.hex()}", recursive),
    }
    # A link must not get below its own target, because the reference would walk in circles.
    if "/linked" not in os.path.realpath(local + target):
        found[f"mv {source} {target} {recursive}"] = lambda fs, top: fs.mv(top + source, top + target, recursive)
    return found


@pytest.mark.parametrize("seed", SEEDS)
def test_results_equal_those_of_local_files(bt, domain, files, link, folder, tmp_path, seed):
    choices, reference, local = random.Random(seed), Reference(auto_mkdir=True), f"{tmp_path}/files"
    for name in ["/linked/file", "/linked/directory/a[1]", *(random_name(choices, FILES) for _ in range(14))]:
        data = choices.randbytes(8)
        bt.pipe_file(folder + name, data)
        reference.pipe_file(local + name, data)
    for target in ["file", "directory", "nothing"]:
        name = choices.choice(sorted(step[0] for step in os.walk(f"{local}/tree"))).removeprefix(local) + f"/a-{target}"
        link(f"{folder}/linked/{target}", folder + name)
        os.symlink(f"{local}/linked/{target}", local + name)
    for step in range(10):
        names = [path.removeprefix(local) for path in reference.find(f"{local}/tree", withdirs=True)[1:]]
        name = choices.choice([*names, "/tree/missing"])
        change = choices.choice(list(changes(choices, name, local, tmp_path / str(step)).items()))
        for text, action in [*questions(choices, name).items(), change]:
            print(f"BLOCKTREE_SEED={seed}: {name}: {text}")
            result = outcome(action, bt, folder)
            assert result == outcome(action, reference, local)
        is_equal = domain_state(domain, files, folder, folder) == local_state(local, local)
        if result == "fails" and not is_equal:
            return  # Both have stopped halfway, at different files.
        assert is_equal
