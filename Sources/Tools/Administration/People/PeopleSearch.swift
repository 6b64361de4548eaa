// SPDX-License-Identifier: Apache-2.0

internal import Trees
package import BlocktreeClient
internal import Trust

/// Finds the credentials of people, and the directories where these people have more rights than everyone.
package struct PeopleSearch: Sendable {
  private static let directoryCountMax = 2_000
  private static let searchTimeout: Duration = .seconds(10)
  private static let quickSearchTimeout: Duration = .seconds(2)
  private static let personCountMax = 1_000

  private let client: Client

  package init(_ client: Client) { self.client = client }

  /// A directory that was searched.
  private struct DirectorySearchResult: Sendable {
    var path: RemotePath
    var access: AccessReport?
    var parentAccess: AccessReport?
    /// Whether the directory could not be read, although it is not closed to the caller.
    var isUnreadable: Bool = false
  }

  package func run() async throws -> DomainPeopleList {
    let root = DirectorySearchResult(
      path: RemotePath(.root), access: try await AccessReport(root: self.client.stat("/")))
    let (looked, isComplete) = try await TreeWalk.run(from: root, directoryCountMax: Self.directoryCountMax) {
      await self.look(into: $0)
    }
    let list: CredentialListing.Result = try await CredentialListing(self.client, .user)
      .list(below: RemotePath(.root), within: Self.searchTimeout)
    var people: [DomainPeopleList.Person] = Self.people(in: Array(list.rows.prefix(Self.personCountMax)))
    for index in people.indices {
      people[index].rights = looked.flatMap { Self.rights(of: people[index].path, in: $0) }
    }
    var omissions: [String] = []
    if !list.gaps.isEmpty || list.rows.count > Self.personCountMax {
      omissions.append("Not all directories were searched; to search one completely, use 'btrpc user list DIRECTORY'.")
    } else if !isComplete || looked.contains(where: \.isUnreadable) {
      omissions.append("Not all directories were searched for rights; to check one, use 'btrpc access DIRECTORY'.")
    }
    return DomainPeopleList(people: people, omissions: omissions)
  }

  /// The paths of the people to choose from. Leaves out sites that do not answer quickly.
  package func quickList() async throws -> [String] {
    var client: Client = self.client
    client.timeout = Self.quickSearchTimeout
    let list: CredentialListing.Result = try await CredentialListing(client, .user)
      .list(below: RemotePath(.root), within: Self.quickSearchTimeout)
    return list.rows.filter { $0.person == nil && $0.end != nil }.prefix(Self.personCountMax).map(\.path)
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
          let access: AccessReport? = entry.info.flatMap { looked.access?.entry(entry.name, $0) }
          below.append(.init(path: place, access: access, parentAccess: looked.access))
        }
      }
    } catch {
      // Leave out the rights in a directory that the caller may not list.
      looked.isUnreadable = LookupFailure(error) == .unknown
    }
    return (looked, below)
  }

  /// The rights that a person has in a directory as the owner, by the access list, through a group or by a key. Leaves
  /// out rights that the person also has in the parent directory.
  private static func rights(of person: String, in looked: DirectorySearchResult) -> [DomainPeopleList.Right] {
    guard let access = looked.access else { return [] }
    return self.kinds(of: person, access).filter { kind in
      access.info.share != nil || looked.parentAccess.map { self.kinds(of: person, $0).contains(kind) } != true
    }.map { DomainPeopleList.Right(directory: looked.path.text, kind: $0) }
  }

  /// A person's rights in a directory, without those that everyone has, or that a share or key above gives.
  package static func kinds(of person: String, _ access: AccessReport) -> [DomainPeopleList.Right.Kind] {
    guard let holder = access.holder(at: person) else { return [] }
    if holder.has(.ownership) { return [.owner] }
    var kinds: [DomainPeopleList.Right.Kind] = []
    if let share = access.info.share, holder.has(.share) {
      // Compare bytes: people whose names look equal may differ.
      kinds = [share.manager.utf8.elementsEqual(person.utf8) ? .manager : .member(mayWrite: holder.mayWrite)]
    } else if holder.has(.mode) || holder.has(.list), let all = access.holder(at: "/", isGroup: true),
      holder.mayRead && !all.mayRead || holder.mayWrite && !all.mayWrite
    {
      kinds = [.permission((holder.mayRead ? 4 : 0) | (holder.mayWrite ? 2 : 0) | (holder.mayEnter ? 1 : 0))]
    }
    return kinds + (holder.reasons.contains { $0.cause == .key && $0.path == access.path } ? [.key] : [])
  }
}
