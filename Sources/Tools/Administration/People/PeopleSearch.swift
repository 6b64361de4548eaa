// SPDX-License-Identifier: Apache-2.0

internal import Trees
package import BlocktreeClient
internal import Trust

/// Finds the credentials of people, and the directories where these people have more rights than everyone.
package struct PeopleSearch: Sendable {
  private static let directoryCountMax = 2_000
  private static let nearbyDirectoryCountMax: Int = 100
  private static let personCountMax = 1_000

  private let client: Client

  package init(_ client: Client) { self.client = client }

  /// A directory that was searched.
  private struct DirectorySearchResult: Sendable {
    var path: RemotePath
    var info: FileInfo?
    var parent: FileInfo?
    /// Whether a directory above is shared.
    var isBelowShare: Bool = false
    /// Whether the directory could not be read, although it is not closed to the caller.
    var isUnreadable: Bool = false
    var credentials: [(path: RemotePath, id: BlocktreeClient.FileID)] = []
  }

  package func run() async throws -> DomainPeopleList {
    let root = DirectorySearchResult(path: RemotePath(.root), info: try await self.client.stat("/"))
    let (looked, isComplete) = try await TreeWalk.run(from: root, directoryCountMax: Self.directoryCountMax) {
      await self.look(into: $0)
    }
    let found = looked.flatMap(\.credentials)
    let rows = try await CredentialListing(self.client, .user).rows(Array(found.prefix(Self.personCountMax)))
    var people: [DomainPeopleList.Person] = Self.people(in: rows)
    for index in people.indices {
      people[index].rights = looked.flatMap { Self.rights(of: people[index].path, in: $0) }
    }
    var omissions: [String] = []
    if !isComplete || looked.contains(where: \.isUnreadable) || found.count > Self.personCountMax {
      omissions.append("Not all directories were searched; to search one completely, use 'btrpc user list DIRECTORY'.")
    }
    return DomainPeopleList(people: people, omissions: omissions)
  }

  /// The paths of the people near the root, to choose from. Quicker than ``run()``, but it may miss some.
  package func nearbyPeople() async throws -> [String] {
    let walk = try await TreeWalk.run(from: RemotePath(.root), directoryCountMax: Self.nearbyDirectoryCountMax) {
      path in
      let entries: [DirectoryEntry] = (try? await self.client.listPage(path.text).entries) ?? []
      return (
        entries.filter { $0.type == .credential }.map { (path: path.appending($0.name), id: $0.id) },
        entries.filter { $0.type == .directory }.map { path.appending($0.name) }
      )
    }
    let found = Array(walk.findings.joined().prefix(Self.personCountMax))
    let rows: [CredentialListing.Row] = try await CredentialListing(self.client, .user).rows(found)
    return rows.filter { $0.person == nil && $0.end != nil }.map(\.path).sorted()
  }

  /// Sorts credentials by path, and puts devices under their people. A device whose person is missing stays a row.
  private static func people(in rows: [CredentialListing.Row]) -> [DomainPeopleList.Person] {
    var people: [DomainPeopleList.Person] = []
    // A person's path is a prefix of its devices' paths, so the person comes first.
    for row in rows.sorted(by: { $0.path.utf8.lexicographicallyPrecedes($1.path.utf8) }) {
      if let person = row.person, let name = row.device,
        let index = people.lastIndex(where: { $0.path.utf8.elementsEqual(person.utf8) })
      {
        people[index].devices.append(
          DomainPeopleList.Device(name: name, isLogin: row.isLogin == true, expires: row.end, problem: row.problem))
      } else {
        people.append(DomainPeopleList.Person(path: row.path, expires: row.end, problem: row.problem))
      }
    }
    return people
  }

  private func look(into directory: DirectorySearchResult) async -> (DirectorySearchResult, [DirectorySearchResult]) {
    var (looked, below) = (directory, [DirectorySearchResult]())
    do {
      for try await entry in self.client.list(looked.path.text, includesInfo: true) {
        let place = looked.path.appending(entry.name)
        if entry.type == .directory {
          let isShared: Bool = looked.isBelowShare || looked.info?.share != nil
          below.append(.init(path: place, info: entry.info, parent: looked.info, isBelowShare: isShared))
        }
        if entry.type == .credential { looked.credentials.append((place, entry.id)) }
      }
    } catch {
      // Leave out the people in a directory that the caller may not list.
      looked.isUnreadable = LookupFailure(error) == .unknown
    }
    return (looked, below)
  }

  /// The rights that a person has in a directory as the owner, by the access list, through a group or by a key. Leaves
  /// out rights that the person also has in the parent directory.
  private static func rights(of person: String, in looked: DirectorySearchResult) -> [DomainPeopleList.Right] {
    guard let info = looked.info else { return [] }
    let above = looked.parent.map { Set(self.kinds(of: person, $0)) } ?? []
    return self.kinds(of: person, info).filter { kind in
      // Below a shared folder, only keys and other shares add rights.
      info.share != nil || !above.contains(kind) && (kind == .key || !looked.isBelowShare)
    }.map {
      DomainPeopleList.Right(directory: looked.path.text, kind: $0)
    }
  }

  /// The rights that one directory's owner, access rules, share and keys give a person.
  package static func kinds(of person: String, _ info: FileInfo) -> [DomainPeopleList.Right.Kind] {
    // Compare bytes: people whose names look equal may differ.
    func isPerson(_ path: String) -> Bool { path.utf8.elementsEqual(person.utf8) }
    if let share = info.share {
      let roles: [DomainPeopleList.Right.Kind] =
        isPerson(share.manager)
        ? [.manager] : share.members.filter { isPerson($0.person) }.map { .member(mayWrite: $0.mayWrite) }
      return roles + (info.readcaps.contains(where: isPerson) ? [.key] : [])
    }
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
