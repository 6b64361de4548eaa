# SPDX-License-Identifier: Apache-2.0
"""The way in which a writer ends decides whether its file is stored."""

import contextlib
import gc
import os
import subprocess
import sys
import weakref
from concurrent.futures import ThreadPoolExecutor

import fsspec
import pytest


@contextlib.contextmanager
def closed_finally(file):
    try:
        yield file
    finally:
        with contextlib.suppress(OSError):
            file.close()


@pytest.fixture(params=["domain", "filesystem", "wrapper", "finally"])
def writer(request, domain, path):
    return {
        "domain": lambda: domain.open(path, "w"),
        "filesystem": lambda: fsspec.filesystem("bt", timeout=300).open(path, "w"),
        "wrapper": lambda: fsspec.open(f"bt://{path}", "w", timeout=300),
        "finally": lambda: closed_finally(domain.open(path, "w")),
    }[request.param]


def test_an_error_discards_and_warns(domain, path, writer, caplog):
    for error in [KeyError(), KeyboardInterrupt(), SystemExit(1), SystemExit("")]:
        with pytest.raises(type(error)), writer() as file:
            file.write("half")
            raise error
    assert domain.read(path) == b"former"
    assert caplog.text.count(f"{path} was not stored") == 4


def test_an_orderly_end_stores(domain, path, writer):
    for end in [SystemExit(), SystemExit(0), GeneratorExit()]:
        with pytest.raises(type(end)), writer() as file:
            file.write(repr(end))
            raise end
        assert domain.read(path).decode() == repr(end)


def test_a_handled_exception_discards_nothing(domain, path, writer):
    earlier = writer()
    earlier.__enter__().write("whole")
    try:
        raise KeyError
    except KeyError as error:
        earlier.__exit__(None, None, None)
        assert domain.read(path) == b"whole", error


def test_a_handler_that_raises_again_stores_only_its_own_files(domain, path):
    earlier = domain.open(path, "wb")
    with pytest.raises(KeyError):
        try:
            raise KeyError
        except KeyError:
            with closed_finally(domain.open(path, "w")) as file:
                file.write("report")
            earlier.close()
            raise
    assert domain.read(path) == b"report"


class Owner:
    def __init__(self, domain, path):
        self.file = domain.open(path, "wb")

    def __del__(self):
        self.file.close()


def test_a_passing_error_discards_no_other_file(domain, folder):
    owner, text = Owner(domain, f"{folder}/owned"), domain.open(f"{folder}/text", "w")
    with pytest.raises(KeyError):
        try:
            raise KeyError
        finally:
            del owner
            with text:
                text.write("whole")
    assert {entry.name for entry in domain.list(folder)} == {"owned", "text"}


def test_a_caught_error_keeps_no_variables_alive(domain, folder, request):
    def call(action):
        variable = set()
        with contextlib.suppress(FileNotFoundError):
            action(f"{folder}/missing/file")
        return weakref.ref(variable)

    gc.disable()
    request.addfinalizer(gc.enable)
    with ThreadPoolExecutor(1) as pool:
        for action in [domain.exists, domain.read, domain.remove, lambda path: domain.write(path, b"")]:
            assert call(action)() is None, action
            assert pool.submit(call, action).result()() is None, action


def test_the_exit_of_a_child_leaves_the_file_to_its_parent(domain, path, monkeypatch):
    with pytest.raises(SystemExit), monkeypatch.context() as patch, domain.open(path, "w"):
        patch.setattr(os, "getpid", lambda: 0)
        sys.exit(0)
    assert domain.read(path) == b"former"


def test_a_generator_that_outlives_its_program_is_reported(path):
    program = f"""
import blocktree
def rows():
    with blocktree.connect().open({path!r}, "w"):
        yield
next(generator := rows())
"""
    end = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=300)
    assert f"{path} was not stored" in end.stderr


@pytest.mark.parametrize(
    ("ending", "content"),
    [
        *((ending, b"former") for ending in ["if file: raise", "sys.exit(1)", "sys.exit(file.path)"]),
        *((ending, b"") for ending in ["pass", "assert file", "sys.exit(0)", "sys.exit()"]),
    ],
)
def test_the_end_of_a_handler_decides_and_is_never_silent(domain, path, caplog, ending, content):
    with contextlib.suppress(ZeroDivisionError, SystemExit):
        exec(f"try: 1 / 0\nexcept Exception:\n file.close()\n {ending}", {"file": domain.open(path, "wb"), "sys": sys})
    assert domain.read(path) == content
    assert caplog.text.count(path) == 1


def test_a_generator_discards_only_for_a_passing_error(domain, path, writer):
    def rows(text):
        with writer() as file:
            yield file.write(text)
            try:
                raise ValueError
            except ValueError:
                yield

    with pytest.raises(KeyError), contextlib.closing(rows("half")) as generator:
        raise KeyError(next(generator))
    assert domain.read(path) == b"former"
    try:
        raise KeyError(next(generator := rows("unrelated")))
    except KeyError:
        generator.close()
    assert domain.read(path) == b"unrelated"
    with contextlib.closing(rows("own")) as generator:
        next(generator)
        next(generator)
    assert domain.read(path) == b"own"
