// SPDX-License-Identifier: Apache-2.0

import Trees
import ArgumentParser
import BlocktreeClient
import TestSupport
import Testing

@testable import btrpc

@Suite("Typed sizes")
struct ByteSizeTests {
  @Test("Common spellings are understood, and unclear ones are refused")
  func spellings() {
    let sizes: [String: UInt64] = [
      "0": 0, "50g": 50 << 30, "1.5 GiB": 3 << 29, "2kB": 2_048, "1,025 bytes": 1_025, "1.1K": 1_126, "15E": 15 << 60,
    ]
    for (text, size) in sizes { #expect(ByteSize.parse(text) == size, "\(text)") }
    for text in ["", "G", "-1", "1.5", "1,5", "1,500G", "1.G", "1.2.3K", "16E", "1 2", "5X", "1e3", "(1)", "1K ()"] {
      #expect(ByteSize.parse(text) == nil, "\(text)")
    }
  }

  @Test("Printed sizes are accepted, and print the same again")
  func roundTrip() {
    var random = SeededRandom()
    for _ in 0..<1_000 {
      let size = random.next() >> UInt64.random(in: 1...63, using: &random)
      #expect(ByteSize.parse(Format.exactSize(size)) == size)
      // Above this, printing rounds to the precision of a Double.
      let printed = Format.size(size % (1 << 48))
      for suffix in ["", "B"] { #expect(ByteSize.parse(printed + suffix).map(Format.size) == printed) }
      _ = ByteSize.parse(String(Format.exactSize(size).filter { _ in random.bool() }))
    }
  }

  @Test("A number without a unit has the unit of its option")
  func options() async throws {
    for (cache, keep) in [("1536", "2"), ("1.5G", "2048M")] {
      let mount = try await MountCommand.asyncParse(["--cache-size", cache, "--keep", "--keep-size", keep, "/", "m"])
      #expect(mount.cacheSize == 1_536 && mount.keepSize == 2 << 30)
    }
    for rate in ["2", "2.0M/s"] {
      #expect(try await ClusterScrub.asyncParse(["--rate", rate]).bytesPerSecond == 2 << 20)
    }
    #expect(try await Cat.asyncParse(["--count", "4K", "/f"]).count == 4_096)
    #expect(try SpaceSize.parse("1.0K").byteCount == 1_024)
  }
}
