// SPDX-License-Identifier: Apache-2.0

import Foundation
import Support
import struct Synchronization.Atomic
import TestSupport
import Testing

private struct Failure: SystemCallFailure, Equatable {
  var call: String = ""
  var code: Int32 = 0

  static func systemError(_ call: String, _ path: String) -> Failure { Failure(call: call, code: errno) }
}

@Suite("Shared tools", .timeLimit(.minutes(5)))
struct SupportTests {
  private typealias Files = DurableFile<Failure>

  @Test("Work that ends in time keeps its result or error", arguments: [nil, Duration.seconds(3_600)])
  func inTime(limit: Duration?) async throws {
    #expect(try await withTimeout(limit) { 7 } == 7)
    await #expect(throws: Failure()) { try await withTimeout(limit) { () -> Int in throw Failure() } }
  }

  @Test("A timeout cancels the work, and waits for its end")
  func timeout() async {
    let hasEnded = Atomic(false)
    await #expect(throws: Failure()) {
      try await withTimeout(.zero, throwing: Failure()) {
        try? await Task.sleep(for: .seconds(3_600))
        hasEnded.store(true, ordering: .relaxed)
      }
    }
    let result = hasEnded.load(ordering: .relaxed)
    #expect(result)
  }

  @Test("Cancellation is not reported as a timeout")
  func cancellation() async {
    let task = Task { try await withTimeout(.seconds(3_600)) { try await Task.sleep(for: .seconds(3_600)) } }
    task.cancel()
    await #expect(throws: CancellationError.self) { try await task.value }
  }

  @Test("Pauses double up to the limit, until a reset")
  func backoff() {
    var backoff = Backoff(from: .seconds(1), to: .seconds(5))
    let pauses = (0..<5).map { _ in backoff.next().wholeMilliseconds }
    #expect(pauses == [1_000, 2_000, 4_000, 5_000, 5_000])
    backoff.reset()
    #expect(backoff.pause == .seconds(1))
  }

  @Test("A durable file is private, and leaves no temporary file, also after a failure")
  func durableFile() throws {
    let scratch = try Scratch()
    let path = scratch.path + "/file"
    try Files.write([1], to: path, replaces: false)
    try Files.write([2, 3], to: path)
    #expect(throws: Failure(call: "link", code: EEXIST)) { try Files.write([4], to: path, replaces: false) }
    try #require(mkdir(scratch.path + "/folder", 0o700) == 0)
    #expect(throws: Failure(call: "rename", code: EISDIR)) { try Files.write([4], to: scratch.path + "/folder") }
    var status = stat()
    #expect(stat(path, &status) == 0 && status.st_mode & 0o777 == 0o600)
    for limit in [1, 2] {
      let file = open(path, O_RDONLY | O_CLOEXEC)
      defer { close(file) }
      #expect(try Files.readAll(file, path, limit: limit) == (limit == 2 ? [2, 3] : nil))
    }
    #expect(try Files.list(scratch.path)?.sorted() == ["file", "folder"])
  }

  @Test("A path splits at its last name", arguments: [("a", ".", "a"), ("/a", "/", "a"), ("a/b//", "a", "b")])
  func split(path: String, parent: String, name: String) { #expect(Files.split(path) == (parent, name)) }

  @Test("A cancelled waiter leaves, and the other one stays")
  func waiters() async {
    struct State: StateWithWaiters {
      var waiters: [UInt64: CheckedContinuation<Void, Never>] = [:]
      var lastWaiterID: UInt64 = 0
    }
    final class Owner: Sendable {
      let state: Mutex<State> = Mutex(State())
    }
    let owner = Owner()
    await owner.state.wait { _ in true }
    let tasks = (0..<2).map { _ in Task { await owner.state.wait { _ in false } } }
    while owner.state.withLock({ $0.waiters.count }) < 2 { await Task.yield() }
    tasks[0].cancel()
    await tasks[0].value
    let rest = owner.state.withLock { Array($0.waiters.values) }
    #expect(rest.count == 1)
    for waiter in rest { waiter.resume() }
    await tasks[1].value
  }

  @Test("A percent sign needs two hexadecimal digits")
  func percentEscapes() {
    for byte in UInt8.min...UInt8.max {
      let digit = UInt8(String(Unicode.Scalar(byte)), radix: 16)
      #expect(percentDecoded([0x25, byte, byte]) == digit.map { [$0 * 17] })
      #expect(percentDecoded([0x25, byte]) == nil)
    }
  }
}
