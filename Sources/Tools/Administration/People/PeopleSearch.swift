// SPDX-License-Identifier: Apache-2.0

internal import Trees
package import BlocktreeClient
internal import Trust

/// Finds the credentials of people, and the directories where these people have more rights than everyone.
package struct PeopleSearch: Sendable {
  private static let directoryCountMax = 2_000
  private static let personCountMax = 1_000

  private let client: Client

  package init(_ client: Client) { self.client = client }

  /// A directory that was searched.
  private struct DirectorySearchResult: Sendable {
    var path: RemotePath
    var info: FileInfo?
    var parent: FileInfo?
    var credentials: [(path: RemotePath, id: BlocktreeClient.FileID)] = []
  }

  package func run() async throws -> DomainPeopleList {
    let root = DirectorySearchResult(path: RemotePath(.root), info: try await self.client.stat("/"))
    let (looked, isComplete) = try await TreeWalk.run(from: root, directoryCountMax: Self.directoryCountMax) {
      await self.look(into: $0)
    }
    let found = looked.flatMap(\.credentials)
    let rows = try await CredentialListing(self.client, .user).rows(Array(found.prefix(Self.personCountMax)))
    var people = rows.map { row in
      DomainPeopleList.Person(path: row.path, expires: row.end, problem: row.problem)
    }
    people.sort { $0.path.utf8.lexicographicallyPrecedes($1.path.utf8) }
    for index in people.indices {
      people[index].rights = looked.flatMap { Self.rights(of: people[index].path, in: $0) }
    }
    var omissions: [String] = []
    if !isComplete || found.count > Self.personCountMax {
      omissions.append("Not all directories were searched; to search one completely, use 'btrpc user list DIRECTORY'.")
    }
    return DomainPeopleList(people: people, omissions: omissions)
  }

  private func look(into directory: DirectorySearchResult) async -> (DirectorySearchResult, [DirectorySearchResult]) {
    var (looked, below) = (directory, [DirectorySearchResult]())
    do {
      for try await entry in self.client.list(looked.path.text, includesInfo: true) {
        let place = looked.path.appending(entry.name)
        if entry.type == .directory { below.append(.init(path: place, info: entry.info, parent: looked.info)) }
        if entry.type == .credential { looked.credentials.append((place, entry.id)) }
      }
    } catch {
      // Leave out the people in a directory that the caller may not list.
    }
    return (looked, below)
  }

  /// The rights that a person has in a directory as the owner, by the access list, through a group or by a key. Leaves
  /// out rights that the person also has in the parent directory.
  private static func rights(of person: String, in looked: DirectorySearchResult) -> [DomainPeopleList.Right] {
    guard let info = looked.info else { return [] }
    let above = looked.parent.map { Set(self.kinds(of: person, $0)) } ?? []
    return self.kinds(of: person, info).filter { !above.contains($0) }.map {
      DomainPeopleList.Right(directory: looked.path.text, kind: $0)
    }
  }

  /// The rights that one directory's owner, access rules and keys give a person.
  package static func kinds(of person: String, _ info: FileInfo) -> [DomainPeopleList.Right.Kind] {
    // Compare bytes: people whose names look equal may differ.
    func isPerson(_ path: String) -> Bool { path.utf8.elementsEqual(person.utf8) }
    if isPerson(info.owner) { return [.owner] }
    let group = AccessEntry(path: info.group, isGroup: true, permission: UInt8(info.mode.rawValue >> 3 & 7))
    // Everyone with a credential is a member of `/`. The permissions for others do not apply to members of the group.
    var common = info.group == "/" ? 0 : UInt8(info.mode.rawValue & 7)
    var bits: UInt8 = 0
    for entry in [group] + info.access {
      if entry.isGroup, entry.path == "/" {
        common |= entry.permission
      } else if entry.isGroup ? self.isMember(person, of: entry.path) : isPerson(entry.path) {
        bits |= entry.permission
      }
    }
    // Leave out permissions that everyone has.
    var kinds: [DomainPeopleList.Right.Kind] = bits & ~common & 6 != 0 ? [.permission(bits)] : []
    if info.readcaps.contains(where: isPerson) { kinds.append(.key) }
    return kinds
  }

  private static func isMember(_ person: String, of group: String) -> Bool {
    guard let group = try? TreePath(parsing: group), let person = try? TreePath(parsing: person) else { return false }
    return group.isAncestor(of: person)
  }
}
