// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// The files that programs have created with `O_EXCL`, and have not written to. They are not the source of a write.
struct LockFiles: Sendable {
  private static let countMax: Int = 4_096

  private var creators: [FileID: CallingProgram] = [:]

  func creator(of file: FileID) -> CallingProgram? { self.creators[file] }

  mutating func recordCreation(of file: FileID, by program: CallingProgram) {
    // A forgotten file is protected like any other.
    if self.creators.count >= Self.countMax { self.creators = [:] }
    self.creators[file] = program
  }

  mutating func forget(_ file: FileID) { self.creators[file] = nil }
}
