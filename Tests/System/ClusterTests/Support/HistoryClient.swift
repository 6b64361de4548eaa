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
  typealias Lists = ListModel<UInt64>

  private struct State {
    var history = History<Model>()
    var lists = History<Lists>()
    var acknowledgedCount = 0
    /// Files that were created and acknowledged, and the values in them.
    var files: [String: UInt64] = [:]
    /// The other possible path of a file, while the outcome of a rename is unknown.
    var uncertain: [String: String] = [:]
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
  var lists: History<Lists> { self.state.withLock { $0.lists } }

  /// Records an operation on a register. A write that fails has an unknown outcome. A failed read tells nothing, and is
  /// left out.
  func operation(
    _ input: Model.Input, on key: String, by client: Int, _ body: () async throws -> Model.Output
  ) async throws {
    try await self.operation(input, isRead: input == .read, on: key, by: client, in: \.history, body)
  }

  /// Records an operation on a list, like an operation on a register.
  func operation(
    _ input: Lists.Input, onList key: String, by client: Int, _ body: () async throws -> Lists.Output
  ) async throws {
    try await self.operation(input, isRead: input == .read, on: key, by: client, in: \.lists, body)
  }

  private func operation<Kind: Linearizability.Model>(
    _ input: Kind.Input, isRead: Bool, on key: String, by client: Int,
    in history: any WritableKeyPath<State, History<Kind>> & Sendable, _ body: () async throws -> Kind.Output
  ) async throws {
    let id = self.state.withLock { $0[keyPath: history].invoke(input, on: key, by: client, at: self.tick) }
    do {
      let output = try await body()
      self.state.withLock { state in
        state[keyPath: history].complete(id, with: output, at: self.tick)
        state.acknowledgedCount += 1
      }
    } catch {
      if isRead { self.state.withLock { $0[keyPath: history].discard(id) } }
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

  /// Records a rename. If it fails, the file may have either name.
  func rename(_ path: String, to newPath: String, _ body: () async throws -> Void) async throws {
    self.state.withLock { $0.uncertain[path] = newPath }
    try await body()
    self.state.withLock { state in
      state.uncertain[path] = nil
      state.files[newPath] = state.files.removeValue(forKey: path)
      state.acknowledgedCount += 1
    }
  }

  /// A file whose name is certain, and that no client is renaming.
  func anyFile(in directory: String) -> String? {
    self.state.withLock { state in
      state.files.keys.first { $0.hasPrefix(directory + "/") && state.uncertain[$0] == nil }
    }
  }

  func otherPath(of path: String) -> String? { self.state.withLock { $0.uncertain[path] } }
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

  /// Creates the registers with the value 0, and empty lists.
  func prepare(registers: [String], lists: [String] = []) async throws {
    try await self.client.makeDirectory(self.directory)
    for list in lists { try await self.client.writeBytes([], to: self.path(list)) }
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

  /// Renames a file in this client's own directory, so that no other client renames it. The first call creates the
  /// file.
  func renameFile() async throws {
    let directory = self.path("renamed-by-\(self.number)")
    if let path = self.recorder.anyFile(in: directory) {
      let newPath = "\(directory)/\(self.recorder.newValue())"
      try await self.recorder.rename(path, to: newPath) { try await self.client.rename(path, to: newPath) }
    } else {
      if try await !self.client.exists(directory) { try await self.client.makeDirectory(directory) }
      let value = self.recorder.newValue()
      try await self.client.writeBytes(Self.contents(value), to: "\(directory)/\(value)", .create)
      self.recorder.noteFile("\(directory)/\(value)", value)
    }
  }

  /// Appends a value to a list. A list is a file of values with eight bytes each.
  func append(to list: String) async throws {
    let value = self.recorder.newValue()
    try await self.recorder.operation(.append(value), onList: list, by: self.number) {
      let bytes = withUnsafeBytes(of: value.littleEndian) { Array($0) }
      try await self.client.writeBytes(bytes, to: self.path(list), .append)
      return .appended
    }
  }

  func readList(_ list: String) async throws {
    try await self.recorder.operation(.read, onList: list, by: self.number) {
      let bytes = try await self.client.readBytes(self.path(list)).bytes
      let values = stride(from: 0, to: bytes.count, by: 8).map { start in
        bytes[start..<min(start + 8, bytes.count)].reversed().reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
      }
      return .values(values)
    }
  }

  /// Describes the acknowledged files of which this folder has no exact copy.
  static func damagedFiles(of recorder: Recorder, in folder: String, copiedFrom directory: String) -> [String] {
    recorder.files.sorted { $0.value < $1.value }.compactMap { path, value in
      let places = [path, recorder.otherPath(of: path)].compactMap(\.self)
      let isWhole = places.contains { place in
        let copy = FileManager.default.contents(atPath: folder + place.dropFirst(directory.count))
        return copy.map(Array.init) == self.contents(value)
      }
      return isWhole ? nil : "\(path) is not as it was written"
    }
  }

  /// Describes the acknowledged files that are missing or changed.
  func damagedFiles() async throws -> [String] {
    var findings: [String] = []
    for (path, value) in self.recorder.files.sorted(by: { $0.value < $1.value }) {
      do {
        let path = try await self.client.exists(path) ? path : self.recorder.otherPath(of: path) ?? path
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
