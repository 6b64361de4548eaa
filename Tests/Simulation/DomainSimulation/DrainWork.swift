// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Synchronization

/// The owner creates one file after another in a delegated directory while it is taken back. No acknowledged file may
/// be missing afterwards. The other work is often over by then, and seldom writes during the last copies.
final class DrainWork: Sendable {
  private let owner: Person
  private let transcript: Transcript
  private let random = WorldRandom()
  /// The values of the acknowledged files, which also name them.
  private let stored = Mutex<[UInt64]>([])

  /// A subdirectory, because the parent cluster stores the names directly in a delegated directory. It would notice
  /// that one of them has no copy, and copy everything again.
  private static let directory = "\(SharedDirectory.site.rawValue)/growing"
  private static let fileCountMax: UInt64 = 150

  init(_ people: [Person], _ transcript: Transcript) {
    (self.owner, self.transcript) = (Person.first(.owner, among: people), transcript)
  }

  private static func path(of value: UInt64) -> String { "\(Self.directory)/\(value)" }

  /// Creates files while `body` runs.
  func writing(during body: () async -> Void) async throws {
    let exists = try await self.transcript.attempt("create \(Self.directory)", on: Self.directory, by: self.owner) {
      try await self.owner.client.makeDirectory(Self.directory, mode: 0o700)
    }
    guard exists else { return await body() }
    let writer = Task {
      for value in 1...Self.fileCountMax {
        guard (try? await Task.sleep(for: self.random.duration(1...30))) != nil else { return }
        // The task may be cancelled, but the request must get an answer.
        try await Task { try await self.create(value) }.value
      }
    }
    await body()
    writer.cancel()
    try await writer.value
  }

  private func create(_ value: UInt64) async throws {
    let path = Self.path(of: value)
    try await self.transcript.attempt("write \(path)", on: path, by: self.owner) {
      try await self.owner.client.writeBytes(FileRecord.bytes(of: value), to: path, mode: 0o600)
      self.stored.withLock { $0.append(value) }
    }
  }

  /// Requires that each acknowledged file has its content.
  func check() async throws {
    for value in self.stored.withLock({ $0 }) {
      let path = Self.path(of: value)
      try await self.transcript.attempt("read \(path)", on: path, by: self.owner) {
        do {
          if try await self.owner.client.readBytes(path).bytes == FileRecord.bytes(of: value) { return }
          self.transcript.report("\(path) has another content since its directory was taken back", on: path)
        } catch let error as BlocktreeError where error.reason == .notFound {
          self.transcript.report("\(path) is missing since its directory was taken back", on: path)
        }
      }
    }
  }
}
