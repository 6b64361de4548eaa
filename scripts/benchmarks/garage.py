# SPDX-License-Identifier: Apache-2.0
"""Three Garage nodes with three copies, driven by rclone."""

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
{storage}
rpc_bind_addr = "{network.listen}:710{number}"
rpc_public_addr = "{network.dial}:710{number}"
rpc_secret = "{secret}"
[s3_api]
s3_region = "garage"
api_bind_addr = "{network.listen}:720{number}"
"""
# Like Blocktree, and unlike Garage's defaults.
DURABLE_STORAGE: str = """
metadata_fsync = true
data_fsync = true
compression_level = "none"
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
chunk_size = 16M
"""
RCLONE_OPTIONS: list[str] = ["--transfers=32", "--checkers=32", "--no-check-dest", "--fast-list"]
# The final slash saves the request that checks whether this is a file.
TREE: str = "garage:bench/tree/"


@contextmanager
def garage(top: Path, network: Network, storage: str = DURABLE_STORAGE) -> Iterator[System]:
    key, secret = "GK" + secrets.token_hex(12), secrets.token_hex(32)
    first = partial(run, "garage", "-c", top / "1.toml")
    with ExitStack() as nodes:
        for number in (1, 2, 3):
            settings = top / f"{number}.toml"
            settings.write_text(NODE.format(top=top, number=number, network=network, secret=secret, storage=storage))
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
        rclone = partial(run, "rclone", "--config", top / "rclone.conf", *RCLONE_OPTIONS, discard=True)
        rclone("ls", "garage:bench")
        yield System(
            put_tree=lambda tree: rclone("copy", tree, TREE),
            get_tree=lambda copy: rclone("copy", TREE, copy),
            remove_tree=lambda: rclone("delete", TREE),
            put_large=lambda file: rclone("copyto", file, "garage:bench/large"),
            read_large=lambda: rclone("cat", "garage:bench/large"),
        )
