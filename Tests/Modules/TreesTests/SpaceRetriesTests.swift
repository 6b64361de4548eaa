// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Synchronization
import Testing

@testable import Trees

@Suite("Retrying files that lacked space")
struct SpaceRetriesTests {
  /// Refuses the first attempt of each file, and the second one if the file has more than 10 bytes.
  private func copy(_ sizes: [UInt64], reason: BlocktreeError.Reason = .noSpace) async throws -> (
    retried: [UInt64], failureCount: Int
  ) {
    let error = BlocktreeError(code: .resourceExhausted, reason: reason, message: "Refused.")
    let retried = Mutex<[UInt64]>([])
    let failureCount = Mutex(0)
    let retries = SpaceRetries { _ in failureCount.withLock { $0 += 1 } }
    try await withThrowingTaskGroup(of: EndedBatch?.self) { group in
      var jobs = CopyJobs<Int>(streamCountMax: 4, retries: retries) { _, _ in }
      for size in sizes {
        try await jobs.add(to: &group) {
          try retries.handle(error, byteCount: size) {
            retried.withLock { $0.append(size) }
            if size > 10 { throw error }
          }
        }
      }
      try await jobs.waitForAll(in: &group)
    }
    return (retried.withLock { $0 }, failureCount.withLock { $0 })
  }

  @Test("After a file has failed alone, only smaller files are retried, and each other file is reported")
  func hopeless() async throws {
    #expect(try await self.copy([30, 5, 20, 1, 20, 40, 7]) == ([1, 5, 20, 7], 4))
  }

  @Test("A copy's only file is not retried, and neither are other errors")
  func finalErrors() async throws {
    #expect(try await self.copy([1]) == ([], 1))
    #expect(try await self.copy([1, 2], reason: .limitReached) == ([], 2))
  }
}
