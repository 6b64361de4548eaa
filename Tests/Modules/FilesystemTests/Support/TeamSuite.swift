// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

/// A suite whose tests begin with one shared folder.
protocol TeamSuite: Sendable {}

extension TeamSuite {
  /// All people may write `/p`. Ann shares `/p/team` with Bob. `/cy` is a third person.
  func with(
    _ body: (_ ann: Person, _ bob: Person, _ owner: Person, InProcessDomain) async throws -> Void
  ) async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      for name in ["/ann", "/bob", "/cy"] { try await filesystem.add(domain.principal(.user, name)) }
      let (ann, owner) = (Person("/ann", filesystem), Person("/owner", filesystem))
      try await owner.mkdir("/p")
      var rule = AttributeChange()
      rule.trash = try TrashRule(keptSeconds: 86_400)
      _ = try await filesystem.setAttributes(path("/p"), follow: true, rule, owner.request)
      try await ann.mkdir("/p/team")
      try await ann.share("/p/team", "/bob")
      try await body(ann, Person("/bob", filesystem), owner, domain)
    }
  }

  func gateway(to filesystem: Filesystem, _ gate: Gate, _ domain: InProcessDomain) async throws -> Filesystem {
    let (process, group) = (domain.process, try #require(filesystem.member))
    return try await FilesystemParts(
      gatewayTo: GatedVolume(base: group, gate: gate, caller: process.credential), signatures: group.signatures,
      identity: process.credential, keys: process.keys, pool: domain.pool, home: nil, volumes: InProcessVolumes(),
      neighbours: RemoteLookups(), now: presentTime
    ).core
  }
}

/// A person without keys who asks for the trash. Each content is one byte.
struct Person: Sendable {
  let filesystem: Filesystem
  var request: OperationContext

  init(_ name: String, _ filesystem: Filesystem) {
    self.filesystem = filesystem
    self.request = OperationContext(caller: .principal(path(name)))
    self.request.replacementTrashPolicy = .filesAndEmptyDirectories
  }

  @discardableResult
  func change(_ folder: String, _ change: ShareChange) async throws -> Shares.Outcome {
    try await self.filesystem.parts.shares.change(path(folder), change, self.request)
  }

  @discardableResult
  func share(_ folder: String, _ people: String..., mayWrite: Bool = true) async throws -> Shares.Outcome {
    try await self.change(folder, .add(people.map { Share.Member(path($0), mayWrite: mayWrite) }))
  }

  func mkdir(_ directories: String..., mode: UInt32 = 0o777) async throws {
    for directory in directories { try await self.filesystem.makeDirectory(directory, mode: mode, as: self.request) }
  }

  func save(_ file: String, _ contents: UInt8..., mode: UInt32 = 0o600) async throws {
    for content in contents { try await self.filesystem.put(file, [content], mode: mode, as: self.request) }
  }

  func move(_ from: String, _ to: String, exchanges: Bool = false) async throws {
    _ = try await self.filesystem.rename(
      path(from), to: path(to), noReplace: false, exchanges: exchanges, inheriting: .groupAndAccessList, self.request)
  }

  func link(_ from: String, _ to: String) async throws {
    _ = try await self.filesystem.makeLink(path(from), as: path(to), self.request)
  }

  func removeCredential(_ file: String) async throws {
    try await self.filesystem.remove(path(file), expecting: .credential, self.request)
  }

  func remove(_ file: String) async throws {
    try await self.filesystem.remove(path(file), expecting: .any, keeping: .withContents, self.request)
  }

  func grant(_ file: String, to person: String, withKey: Bool = false) async throws {
    _ = try await self.filesystem.grantPermission(
      path(file), to: .principal(path(person)), .read, withKey: withKey, self.request)
  }

  func attributes(_ file: String) async throws -> AttributesPart {
    try await self.filesystem.resolveExistingFile(path(file), for: self.request.caller, follow: false)
      .known.record.attributes.part
  }

  func read(_ file: String) async throws -> UInt8? {
    do {
      return try await self.filesystem.get(file, as: self.request.caller).first
    } catch FilesystemError.permissionDenied {
      return nil
    }
  }

  /// The paths of the items in a directory's trash by their contents: all, or the versions of one file.
  func kept(in directory: String, of name: String? = nil) async throws -> [UInt8: String] {
    let page = try await self.filesystem.list(
      path(directory), after: [], count: 100, withInfo: true, inTrash: true, for: self.request.caller)
    var items: [UInt8: String] = [:]
    for entry in page.entries where name == nil || entry.trash?.versionOf?.description == name {
      let item = "\(directory)/\(entry.name)"
      if let content = try await self.read(item) { items[content] = item }
    }
    return items
  }
}

func expectDenial(sourceLocation: SourceLocation = #_sourceLocation, _ body: () async throws -> Void) async {
  await #expect(throws: FilesystemError.permissionDenied, sourceLocation: sourceLocation) { try await body() }
}
