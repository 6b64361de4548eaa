// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import Linearizability
import Synchronization
import Testing
import TestSupport

/// Records the requests of clients and their outcomes for the linearizability checker.
final class Recorder: Sendable {
  typealias Model = RegisterModel<UInt64>

  private struct State {
    var history = History<Model>()
    var acknowledgedCount = 0
    /// Files that were created and acknowledged, and the values in them.
    var files: [String: UInt64] = [:]
    var lastValue: UInt64 = 0
    var failures: [String] = []
  }

  private let start = ContinuousClock.now
  private let state = Mutex(State())

  /// Nanoseconds since the start, by one clock for all clients.
  private var tick: UInt64 { UInt64((ContinuousClock.now - self.start) / .nanoseconds(1)) }

  /// A value that was never written.
  func newValue() -> UInt64 {
    self.state.withLock { state in
      state.lastValue += 1
      return state.lastValue
    }
  }

  var acknowledgedCount: Int { self.state.withLock { $0.acknowledgedCount } }
  var files: [String: UInt64] { self.state.withLock { $0.files } }
  /// The errors that clients got after all retries.
  var failures: [String] { self.state.withLock { $0.failures } }
  var history: History<Model> { self.state.withLock { $0.history } }

  /// Records an operation on a register. A write that fails has an unknown outcome. A failed read tells nothing, and is
  /// left out.
  func operation(
    _ input: Model.Input, on key: String, by client: Int, _ body: () async throws -> Model.Output
  ) async throws {
    let id = self.state.withLock { $0.history.invoke(input, on: key, by: client, at: self.tick) }
    do {
      let output = try await body()
      self.state.withLock { state in
        state.history.complete(id, with: output, at: self.tick)
        state.acknowledgedCount += 1
      }
    } catch {
      if input == .read { self.state.withLock { $0.history.discard(id) } }
      throw error
    }
  }

  func noteFailure(_ error: BlocktreeError) { self.state.withLock { $0.failures.append("\(error)") } }

  func noteFile(_ path: String, _ value: UInt64) {
    self.state.withLock { state in
      state.files[path] = value
      state.acknowledgedCount += 1
    }
  }
}

/// A client that writes and reads registers, and creates files that stay. Each register is a small file, which a write
/// replaces as a whole.
struct HistoryClient: Sendable {
  /// The directory of the registers and files.
  let directory: String
  /// The client's number in the history.
  let number: Int
  let client: Client
  let recorder: Recorder

  /// Makes files larger than a sector, so that a mix of two writes would show.
  private static let copyCount = 750

  func path(_ register: String) -> String { "\(self.directory)/\(register)" }

  /// Creates the registers with the value 0.
  func prepare(registers: [String]) async throws {
    try await self.client.makeDirectory(self.directory)
    for register in registers { try await self.client.writeBytes(Self.contents(0), to: self.path(register)) }
  }

  func write(to register: String) async throws {
    let value = self.recorder.newValue()
    try await self.recorder.operation(.write(value), on: register, by: self.number) {
      try await self.client.writeBytes(Self.contents(value), to: self.path(register))
      return .written
    }
  }

  func read(_ register: String) async throws {
    try await self.recorder.operation(.read, on: register, by: self.number) {
      .value(try Self.value(of: await self.client.readBytes(self.path(register)).bytes, register))
    }
  }

  func makeFile() async throws {
    let value = self.recorder.newValue()
    let path = self.path("file-\(value)")
    try await self.client.writeBytes(Self.contents(value), to: path, .create)
    self.recorder.noteFile(path, value)
  }

  /// Describes the acknowledged files that are missing or changed.
  func damagedFiles() async throws -> [String] {
    var findings: [String] = []
    for (path, value) in self.recorder.files.sorted(by: { $0.value < $1.value }) {
      do {
        let found = try Self.value(of: await self.client.readBytes(path).bytes, path)
        if found != value { findings.append("\(path) holds \(found)") }
      } catch let error as BlocktreeError {
        findings.append("\(path) was acknowledged: \(error)")
      }
    }
    return findings
  }

  private static func contents(_ value: UInt64) -> [UInt8] {
    // Copy the memory as a whole: byte by byte, this would take a twentieth of the processor in a debug build.
    Array(repeating: value.littleEndian, count: self.copyCount).withUnsafeBytes { Array($0) }
  }

  private static func value(of bytes: [UInt8], _ name: String) throws -> UInt64 {
    let value = bytes.prefix(8).reversed().reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
    guard bytes == self.contents(value) else {
      Issue.record("\(name) holds what nobody wrote: \(bytes.count) bytes, first of all \(value)")
      throw TestError("\(name) is torn")
    }
    return value
  }
}
