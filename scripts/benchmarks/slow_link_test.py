# SPDX-License-Identifier: Apache-2.0
"""Tests that an upload over real thin uplinks keeps its leader, and reaches each member once."""

import sys
from pathlib import Path

from .distant import THIN_LINE, Upload, distant_cluster
from .files import make_large
from .workspace import home, isolate

MOST_NEW_TERMS: int = 1
# With headers, records and heartbeats, two copies of so small a file count as 2.5.
MOST_COPIES: float = 2.8
# Only for hangs: the wire needs 17 seconds.
TIMEOUT: int = 150


def main(programs: Path) -> None:
    isolate()
    # In memory, so that the syncs of other tests cause no election.
    with home(Path("/dev/shm")) as top, distant_cluster(programs, top, [THIN_LINE] * 3) as homes:
        upload: Upload = homes.upload(make_large(top / "large", 2), TIMEOUT)
    summary: str = f"{upload.failure or 'stored'}, {upload.new_terms} new terms, {upload.copies:.2f} copies sent"
    if upload.failure or upload.new_terms > MOST_NEW_TERMS or not 2 <= upload.copies <= MOST_COPIES:
        sys.exit(
            f"error: an upload over a slow link: {summary}; "
            f"expected at most {MOST_NEW_TERMS} new term, and 2 to {MOST_COPIES} copies"
        )
    print(f"An upload over a slow link: {summary}.")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
