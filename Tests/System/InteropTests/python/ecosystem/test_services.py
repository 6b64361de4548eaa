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
    mailbox.add_message(lambda: print("handled"), True)
threading.Thread(target=run, args=[Mailbox()]).start()
"""


def test_messages_are_handled_after_the_main_thread():
    assert subprocess.check_output([sys.executable, "-c", LATE_PROGRAM]) == b"handled\n"
