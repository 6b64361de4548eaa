# SPDX-License-Identifier: Apache-2.0
"""A hosted service handles the messages that it has confirmed."""

import subprocess
import sys
import threading
import time

import blocktree
from blocktree import _mailbox

LATE_PROGRAM = """
import threading
from blocktree._mailbox import Mailbox
def run(mailbox):
    threading.main_thread().join()
    mailbox.add_message(lambda: print("handled"))
threading.Thread(target=run, args=[Mailbox()]).start()
"""


def test_messages_are_handled_after_the_main_thread():
    assert subprocess.check_output([sys.executable, "-c", LATE_PROGRAM]) == b"handled\n"


def test_handlers_can_use_a_domain_that_is_closing(domain, path):
    def store(message):
        while not host._services.is_closed:
            time.sleep(0.01)
        host.append(path, message.data)

    is_hosted = threading.Event()
    with blocktree.connect() as host:
        options = {"is_hosted": lambda _: is_hosted.set()}
        threading.Thread(target=host.host, args=["/", {"store": store}], kwargs=options).start()
        assert is_hosted.wait(300)
        for data in b"1", b"2":
            domain.send("/", "store", data)
    assert domain.read(path) == b"former12"


def test_an_expired_call_is_skipped():
    mailbox, expired, current = _mailbox.Mailbox(), threading.Event(), threading.Event()
    mailbox.add_call(expired.set, 0)
    mailbox.add_call(current.set, 300)
    assert current.wait(300)
    mailbox.close()
    assert not expired.is_set()


def test_a_handler_can_close_its_domain_before_further_messages(domain, path):
    def store(message):
        assert are_sent.wait(300)
        host.append(path, message.data)
        host.close()

    def send():
        for data in b"1", b"2":
            domain.send("/", "last", data)
        are_sent.set()

    are_sent, host = threading.Event(), blocktree.connect()
    host.host("/", {"last": store}, is_hosted=lambda _: threading.Thread(target=send).start())
    assert (domain.read(path), host._is_closed) == (b"former12", True)
