// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import EmbeddedClusters
import TestSupport
import Testing

@Suite("Downloads of sparse files", .timeLimit(.minutes(5)))
struct SparseDownloadTests {
  /// Reading the holes of `image` would take hours.
  @Test("Copies from the domain and from a backup skip holes, and so does a verification")
  func holes() async throws {
    try await EmbeddedCluster.with { cluster in
      let scratch = try Scratch()
      defer { withExtendedLifetime(scratch) {} }
      try await Shell(directory: scratch.path, profile: cluster.profileDirectory).succeed(
        """
        head -c 300000 /dev/urandom > part
        add() { dd if=part of=$1 bs=1M seek=$2 oflag=seek_bytes conv=notrunc status=none; }
        for offset in 5000 400000 3000000 30000001 41700000; do add small $offset; done
        add image 0; add image 5000000000001; truncate --size 8T image
        btrpc mkdir /d; btrpc put small image /d
        btrpc user add /ann --create-profile ann; btrpc grant /d /ann --key
        btrpc backup create kept
        check() {
          cmp small $1/small
          test $(stat --format %s $1/image) = $(stat --format %s image)
          test $(stat --format %b $1/image) -lt 2000
          for offset in 0 4999999900000; do cmp --ignore-initial $offset --bytes 1000000 image $1/image; done
        }
        btrpc get -r /d plain; check plain
        btrpc backup get kept /d restored; check restored
        mkdir sealed
        for name in small image; do btrpc --profile ann get --sealed /d/$name sealed/$name; done
        check sealed
        btrpc sector verify /d/image | grep ' 148 sectors, 2147483500 holes$'
        """)
    }
  }
}
