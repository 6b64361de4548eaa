// SPDX-License-Identifier: Apache-2.0

import Glibc
import TestSupport
import Testing

@testable import BlocktreeClient

@Suite("The announced size of a local file")
struct UploadSizeTests {
  @Test("Holes and bytes before the position do not count")
  func sparse() throws {
    let scratch = try Scratch()
    defer { withExtendedLifetime(scratch) {} }
    let file: Int32 = open("\(scratch.path)/file", O_RDWR | O_CREAT, 0o600)
    defer { close(file) }
    try #require(ftruncate(file, 8 << 20) == 0 && lseek(file, 1 << 20, SEEK_SET) > 0)
    for offset in [1 << 20, 3 << 19, 5 << 20] { try #require(pwrite(file, "x", 1, offset) == 1) }
    #expect(LocalFile.remainingByteCount(file) == 7 << 20)
    #expect(LocalFile.storedByteCount(file, size: 8 << 20, sectorSize: 1 << 20) == 2 << 20)
  }
}
