# SPDX-License-Identifier: Apache-2.0
"""sshfs, with an sshd that serves only SFTP, to one key."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path

from .network import Network
from .programs import background, run, wait_until
from .systems import System

SERVER: str = """
ListenAddress {network.listen}:7300
HostKey "{top}/host"
AuthorizedKeysFile "{top}/client.pub"
AuthenticationMethods publickey
PidFile none
StrictModes no
UsePAM no
DisableForwarding yes
PermitUserRC no
Subsystem sftp internal-sftp
ForceCommand internal-sftp
"""
# The cipher is that of our TLS connections. It is faster than ssh's default on processors with AES instructions.
CLIENT: str = """
Port 7300
User nobody
Ciphers aes256-gcm@openssh.com
IdentityFile "{top}/client"
IdentitiesOnly yes
HostKeyAlias bench
UserKnownHostsFile "{top}/known_hosts"
BatchMode yes
"""


@contextmanager
def _mounted(folder: Path, network: Network) -> Iterator[Path]:
    folder.mkdir()
    run("sshfs", "-F", folder.parent / "ssh_config", f"{network.dial}:{folder.parent}/served", folder)
    try:
        yield folder
    finally:
        run("umount", "--lazy", folder)


@contextmanager
def sshfs_mounts(top: Path, network: Network) -> Iterator[tuple[Path, Path]]:
    """Yields two mounts of one folder. Reads use the second, so that they find nothing in the writer's caches."""
    for key in ("host", "client"):
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", top / key)
    (top / "sshd_config").write_text(SERVER.format(top=top, network=network))
    (top / "ssh_config").write_text(CLIENT.format(top=top))
    (top / "known_hosts").write_text("bench " + (top / "host.pub").read_text())
    (top / "served/unpacked").mkdir(parents=True)
    # As root, sshd would need a system user and a directory that only an installation creates.
    sshd = ["unshare", "--user", "--map-user=nobody", shutil.which("sshd") or "sshd"]
    with background(*sshd, "-D", "-e", "-f", top / "sshd_config", log=top / "log"):
        wait_until("sshd listens", lambda: "Server listening" in (top / "log").read_text(), timeout=20)
        with _mounted(top / "writer", network) as writer, _mounted(top / "reader", network) as reader:
            yield writer, reader


@contextmanager
def sshfs(top: Path, network: Network) -> Iterator[System]:
    with sshfs_mounts(top, network) as (writer, reader):
        yield System(
            put_tree=lambda tree: run("cp", "-r", tree, writer / "tree"),
            get_tree=lambda copy: run("cp", "-r", reader / "tree", copy),
            remove_tree=lambda: run("rm", "-r", writer / "tree"),
            put_large=lambda file: run("dd", f"if={file}", f"of={writer}/large", "bs=1M", "conv=fsync"),
            read_large=lambda: run("cat", reader / "large", discard=True),
            mounts={"deferring": lambda: nullcontext(writer / "unpacked")},
        )
