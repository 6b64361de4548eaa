// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import FilePromises
import Synchronization

/// The resident and the guest mix file operations with rights, trash and versions, under the checks of `FilePromises`.
final class PromiseWork: Sendable {
  private let directory: String
  private let people: [Person]
  private let transcript: Transcript
  /// Nil until the directory exists, and after a violation.
  private let work: Mutex<MixedWork?> = Mutex(nil)
  private let random: WorldRandom = WorldRandom()

  private static let commandCount: Int = 12
  private static let laterCommandCount: Int = 4

  init(in directory: String, _ people: [Person], _ transcript: Transcript) {
    (self.directory, self.people, self.transcript) = (directory, people, transcript)
  }

  /// Creates the directory, and works in it until the outcome of a command is unknown.
  func run() async throws {
    try await self.attempt("mix commands") { [transcript = self.transcript] work in
      work = try await MixedWork(in: self.directory, Self.participants(self.people), random: self.random) {
        transcript.hadFullDisk
      }
      for _ in 0..<Self.commandCount {
        await WorldTime.pass(self.random.duration(0...100))
        try await work?.runCommands(1)
      }
    }
  }

  /// Requires that files, rights, trash and versions have outlasted all faults, and can still be used.
  ///
  /// - Parameter people: new clients, if the domain was restored.
  func check(by people: [Person]? = nil) async throws {
    try await self.attempt("check the mixed commands") { work in
      try await work?.verify(with: people.map(Self.participants))
      try await work?.runCommands(Self.laterCommandCount)
    }
  }

  private func attempt(_ text: String, _ body: (inout MixedWork?) async throws -> Void) async throws {
    var work: MixedWork? = self.work.withLock { $0 }
    try await self.transcript.attempt(text, on: self.directory, by: Person.first(.owner, among: self.people)) {
      do { try await body(&work) } catch let broken as BrokenPromise {
        self.transcript.report(broken.description, on: self.directory)
        work = nil
      } catch let error as BlocktreeError where error.reason == .notFound && self.transcript.hadFullDisk {
        // A listed item was deleted to make room.
      }
    }
    self.work.withLock { [work] in $0 = work }
  }

  private static func participants(_ people: [Person]) -> Participants {
    let users: [(String, Client)] = [Role.resident, .guest].map { ("\($0)", Person.first($0, among: people).client) }
    return Participants(
      administrator: Person.first(.owner, among: people).client, users: Dictionary(uniqueKeysWithValues: users))
  }
}
