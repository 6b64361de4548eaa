// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// People who create, fill and remove the same directories. A file must not disappear with its directory.
struct DirectoryWork: Sendable {
  private let directories: Observations<DirectoryModel>
  private let random = WorldRandom()

  static let listPercent = 10
  private static let parent = "/directories"
  private static let paths = (1...2).map { "\(Self.parent)/\($0)" } + ["\(SharedDirectory.site.rawValue)/directory"]
  private static let names = ["a", "b"]

  init(_ transcript: Transcript) { self.directories = Observations(DirectoryModel(), transcript) }

  static func prepare(_ owner: Client) async throws {
    try await owner.makeDirectory(self.parent, mode: 0o770)
    try await owner.setAttributes(self.parent, AttributeChanges(trash: .kept(seconds: 86_400)))
  }

  func performAny(_ person: Person) async throws {
    let name = self.random.element(of: Self.names)
    let input: DirectoryModel.Input =
      switch self.random.number(0...99) {
      case 0...14: .make
      case 15...34: .ensure
      case 35...54: .discard
      case 55...74: .addFile(name)
      case (100 - Self.listPercent)...: .list
      default: .removeFile(name)
      }
    try await self.perform(input, on: self.random.element(of: Self.paths), by: person)
  }

  private func perform(_ input: DirectoryModel.Input, on directory: String, by person: Person) async throws {
    try await self.directories.observe(
      input, on: directory, by: person, isRead: input == .list, outcome: DirectoryModel.Output.init
    ) {
      switch input {
      case .make: try await person.client.makeDirectory(directory, mode: 0o770)
      case .ensure: try await person.client.makeDirectory(directory, mode: 0o770, makesParents: true)
      case .discard: try await person.client.discard(directory, .directory)
      case .addFile(let name): try await person.client.writeBytes([1], to: "\(directory)/\(name)", .create, mode: 0o660)
      case .removeFile(let name): try await person.client.permanent.remove("\(directory)/\(name)")
      case .list:
        var names: Set<String> = []
        for try await entry in person.client.list(directory) { names.insert(entry.name) }
        return .names(names)
      }
      return .done
    }
  }

  func removeAll(by owner: Person) async throws {
    for directory in Self.paths {
      for name in Self.names { try await self.perform(.removeFile(name), on: directory, by: owner) }
      try await self.perform(.discard, on: directory, by: owner)
    }
  }

  func readAll(by owner: Person) async throws {
    for directory in Self.paths { try await self.perform(.list, on: directory, by: owner) }
  }

  func check() { self.directories.check() }
}
