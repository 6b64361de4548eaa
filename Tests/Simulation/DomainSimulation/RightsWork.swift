// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// A person tries to change a file that has a random directory, owner and mode. Changes that ``RightsModel`` forbids
/// must be refused and have no effect. A permitted change must succeed.
struct RightsWork: Sendable {
  private let people: [Person]
  private let transcript: Transcript
  private let numbers: Counter
  private let random = WorldRandom()

  /// The group may write half of the files.
  private static let fileModes: [FileMode] = [0o660, 0o660, 0o640, 0o440]
  private static let refusalsPerFile = 3

  init(_ people: [Person], _ transcript: Transcript, _ numbers: Counter) {
    (self.people, self.transcript, self.numbers) = (people, transcript, numbers)
  }

  static func prepare(_ owner: Client) async throws {
    for directory in RightsModel.Directory.allCases {
      try await owner.makeDirectory(directory.rawValue, mode: directory.mode)
      try await owner.setAttributes(directory.rawValue, AttributeChanges(owner: RightsModel.Directory.owner.path))
    }
  }

  /// Uses a new file, so that each step has only one right result. Ends at the first error.
  func performAny(_ person: Person) async throws {
    let directory = self.random.element(of: RightsModel.Directory.allCases)
    let model = RightsModel(
      directory: directory, fileOwner: self.random.element(of: RightsModel.roles.filter(directory.isWritable)),
      fileMode: self.random.element(of: Self.fileModes))
    let (path, creator) = (self.newPath(in: directory), Person.first(model.fileOwner, among: self.people))
    var created: FileInfo?
    try await self.transcript.attempt("create \(path) with mode \(model.fileMode)", on: path, by: creator) {
      created = try await creator.client.writeBytes([1, 2, 3], to: path, mode: model.fileMode)
    }
    guard let created else { return }
    var random = self.random
    let changes = model.changes.shuffled(using: &random)
    for change in changes.filter({ !model.permits($0, by: person.role) }).prefix(Self.refusalsPerFile) {
      guard try await self.requireRefusal(of: change, to: path, by: person) else { return }
    }
    guard try await self.requireUnchanged(path, since: created, by: person),
      let change = changes.first(where: { model.permits($0, by: person.role) })
    else { return }
    try await self.transcript.attempt("\(change) \(path)", on: path, by: person) {
      try await self.perform(change, to: path, with: person.client)
    }
  }

  /// - Returns: whether the change was refused.
  private func requireRefusal(of change: RightsModel.Change, to path: String, by person: Person) async throws -> Bool {
    var isRefused = false
    try await self.transcript.attempt("\(change) \(path), expecting a refusal", on: path, by: person) {
      do {
        try await self.perform(change, to: path, with: person.client)
        self.transcript.report("\(person.name) may not do this, but it succeeded: \(change) \(path)", on: path)
      } catch let error as BlocktreeError where error.code == .permissionDenied {
        isRefused = true
      }
    }
    return isRefused
  }

  /// - Returns: whether the attributes could be read.
  private func requireUnchanged(_ path: String, since former: FileInfo, by person: Person) async throws -> Bool {
    try await self.transcript.attempt("stat \(path)", on: path, by: person) {
      let info = try await person.client.stat(path)
      let hasSameRules =
        (info.mode, info.owner, info.group, info.access) == (former.mode, former.owner, former.group, former.access)
      let isSameFile =
        (info.id, info.size, info.linkCount, info.modified) == (
          former.id, former.size, former.linkCount, former.modified
        )
      if hasSameRules, isSameFile { return }
      self.transcript.report("refused requests have changed \(path) from \(former) to \(info)", on: path)
    }
  }

  private func perform(_ change: RightsModel.Change, to path: String, with client: Client) async throws {
    switch change {
    case .setMode: try await client.setAttributes(path, AttributeChanges(mode: 0o666))
    case .setGroup:
      try await client.setAttributes(path, AttributeChanges(group: RightsModel.Directory.shared.rawValue))
    case .setAccessList:
      let entry = AccessEntry(path: RightsModel.Directory.shared.rawValue, isGroup: true, permission: 6)
      try await client.setAttributes(path, AttributeChanges(access: [entry]))
    case .setTime: try await client.setAttributes(path, AttributeChanges(modified: Timestamp(nanoseconds: 1 << 50)))
    case .setOwner(let role): try await client.setAttributes(path, AttributeChanges(owner: role.path))
    case .write: try await client.writeBytes([4, 5], to: path, .at(offset: 2))
    case .truncate: try await client.truncate(path, to: UInt64(self.random.number(0...1)))
    case .remove: try await client.remove(path)
    case .discard: try await client.discard(path)
    case .rename(let directory): try await client.rename(path, to: self.newPath(in: directory))
    case .link(let directory): try await client.makeLink(self.newPath(in: directory), to: path)
    case .replaceByRename: try await client.rename(self.newSharedFile(of: client), to: path)
    case .exchange: try await client.exchange(self.newSharedFile(of: client), with: path)
    }
  }

  private func newPath(in directory: RightsModel.Directory) -> String { "\(directory.rawValue)/\(self.numbers.next())" }

  private func newSharedFile(of client: Client) async throws -> String {
    let path = self.newPath(in: .shared)
    try await client.writeBytes([6], to: path, mode: 0o660)
    return path
  }
}
