// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Synchronization
import TestSupport
import Testing

@Suite("A disk that reports only on closing a file that it is full", .needs("fuse"), .timed, .timeLimit(.minutes(15)))
struct FullDiskTests {
  @Test("A file that could not be written completely does not replace the old one")
  func replacing() async throws {
    try await MemoryMount.with { mount in
      try await mount.succeed("echo old > file")
      mount.filesystem.isFull.withLock { $0 = true }
      let path = "\(mount.path)/file"
      // In its own process, because this one serves the mount.
      await #expect(processExitsWith: .success) { [path = path as String] in
        let error = #expect(throws: BlocktreeError.self) {
          try LocalFile.writeWhole(Array("new".utf8), to: path, mode: 0o644, modified: nil)
        }
        #expect(error?.message.hasSuffix("No space left on device") ?? false)
      }
      mount.filesystem.isFull.withLock { $0 = false }
      #expect(try await mount.succeed("cat file; ls -A") == "old\nfile\n")
    }
  }
}
