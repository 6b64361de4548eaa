# SPDX-License-Identifier: Apache-2.0
"""Three Garage nodes with three copies and fsync, driven by rclone."""

import secrets
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from .network import Network
from .programs import background, run, wait_until
from .systems import System

NODE: str = """
metadata_dir = "{top}/meta{number}"
data_dir = "{top}/data{number}"
replication_factor = 3
metadata_fsync = true
data_fsync = true
compression_level = "none"
rpc_bind_addr = "{network.listen}:710{number}"
rpc_public_addr = "{network.dial}:710{number}"
rpc_secret = "{secret}"
[s3_api]
s3_region = "garage"
api_bind_addr = "{network.listen}:720{number}"
"""
CLIENT: str = """
[garage]
type = s3
provider = Other
endpoint = http://{network.dial}:7201
region = garage
access_key_id = {key}
secret_access_key = {secret}
no_check_bucket = true
no_head = true
"""


@contextmanager
def garage(top: Path, network: Network) -> Iterator[System]:
    key, secret = "GK" + secrets.token_hex(12), secrets.token_hex(32)
    first = partial(run, "garage", "-c", top / "1.toml")
    with ExitStack() as nodes:
        for number in (1, 2, 3):
            settings = top / f"{number}.toml"
            settings.write_text(NODE.format(top=top, number=number, network=network, secret=secret))
            command = ["env", "RUST_LOG=error", "garage", "-c", str(settings)]
            nodes.enter_context(background(*command, "server", log=top / "log"))
            wait_until("Garage answers", partial(run, *command, "status"))
            node = run(*command, "node", "id", "-q").strip()
            if number > 1:
                first("node", "connect", node)
            wait_until("Garage knows a node", partial(first, "layout", "assign", f"-z{number}", "-c1T", node[:16]))
        first("layout", "apply", "--version", "1")
        wait_until("Garage has a bucket", partial(first, "bucket", "create", "bench"))
        first("key", "import", "--yes", key, secret)
        first("bucket", "allow", "--read", "--write", "bench", "--key", key)
        (top / "rclone.conf").write_text(CLIENT.format(network=network, key=key, secret=secret))
        rclone = partial(
            run, "rclone", "--config", top / "rclone.conf", "--transfers=32", "--checkers=32", discard=True
        )
        rclone("ls", "garage:bench")
        yield System(
            put_tree=lambda tree: rclone("copy", tree, "garage:bench/tree"),
            get_tree=lambda copy: rclone("copy", "garage:bench/tree", copy),
            remove_tree=lambda: rclone("delete", "garage:bench/tree"),
            put_large=lambda file: rclone("copyto", file, "garage:bench/large"),
            read_large=lambda: rclone("cat", "garage:bench/large"),
        )
