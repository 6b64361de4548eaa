// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import EmbeddedClusters
import Foundation
import Synchronization
import TestSupport
import Testing

@testable import BlocktreeClient

@Suite("Interrupted uploads", .serialized, .timeLimit(.minutes(10)))
struct InterruptedUploadTests {
  /// More than a client sends without a confirmation.
  private static let content: [UInt8] = (0..<13).reduce(makeBytes(3_301) { UInt8($0 % 251) }) { all, _ in all + all }

  private static func with(
    _ body: (Client, _ restart: @escaping @Sendable () async throws -> Void) async throws -> Void
  ) async throws {
    try await EmbeddedCluster.with(settings: ["BLOCKTREE_SHUTDOWN_GRACE_SECONDS": "0"]) { cluster in
      try await cluster.withClient { client in
        let before = try await client.statFilesystem("/").inodeCount
        try await body(client) {
          try await Task {
            await cluster.stop(0)
            try await cluster.start(0)
          }.value
        }
        #expect(try await client.statFilesystem("/").inodeCount == before + 1, "No pieces are left")
      }
    }
  }

  @Test("A pipe resumes from its buffer, and a failed one frees its pieces")
  func pipe() async throws {
    try await Self.with { client, restart in
      try await client.write(to: "/file") { file in
        try await file.write(Self.content)
        try await restart()
        for byte in UInt8.min...UInt8.max { try await file.write([byte]) }
      }
      await #expect(throws: POSIXError(.EIO)) {
        try await client.write(to: "/file") { file in
          try await file.write(Self.content)
          throw POSIXError(.EIO)
        }
      }
      #expect(try await Data(client.readAll("/file").bytes) == Data(Self.content + Array(0...255)))
    }
  }

  @Test("A later write continues at the checkpoint of a failed one, or cancels it", arguments: [false, true])
  func checkpoint(buffers: Bool) async throws {
    try await Self.with { client, _ in
      var client = client
      client.buffersUploads = buffers
      for cancels in [true, false] {
        let failed = UploadResumption(from: .start)
        client.uploadResumption = failed
        await #expect(throws: POSIXError(.EIO)) {
          try await client.write(to: "/file") { file in
            try await file.write(Self.content)
            throw POSIXError(.EIO)
          }
        }
        let checkpoint = failed.checkpoint
        #expect(checkpoint.position > 0)
        if cancels {
          try await client.cancelUpload(to: "/file", token: checkpoint.token)
        } else {
          client.uploadResumption = UploadResumption(from: checkpoint)
          try await client.write(to: "/file") { try await $0.write(Array(Self.content[Int(checkpoint.position)...])) }
        }
      }
      #expect(try await Data(client.readAll("/file").bytes) == Data(Self.content))
    }
  }

  @Test("A file resumes within the window, and starts again if it has changed", arguments: [false, true])
  func file(changes: Bool) async throws {
    try await Self.with { client, restart in
      let offsets = Mutex<[Int]>([])
      let time = Timestamp.now
      let source = UploadSource(access: .fromAnyOffset) {
        .init(size: changes && offsets.withLock { !$0.isEmpty } ? 1 : 0, modified: time, statusChanged: time)
      } write: { file, offset in
        offsets.withLock { $0.append(Int(offset)) }
        try await file.write(Array(Self.content.dropFirst(Int(offset))))
        if offsets.withLock({ $0.count }) == 1 { try await restart() }
      }
      _ = try await client.writeParts(
        to: "/file", .create, mode: 0o644, modified: nil, byteCount: UInt64(Self.content.count), source)
      let second = try #require(offsets.withLock { $0.dropFirst().first })
      #expect(changes ? second == 0 : Self.content.count - second < 25 << 20)
      #expect(try await Data(client.readAll("/file").bytes) == Data(Self.content))
    }
  }
}
