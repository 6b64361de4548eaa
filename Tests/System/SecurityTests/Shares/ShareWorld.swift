// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import TestSupport
import Trust

/// The people of one random history, the means to try their rights, and the record of the history.
final class ShareWorld {
  enum Rule: String {
    case consent = "A file enters a share only with consent"
    case membership = "Membership decides in a share, and permissions outside"
    case sectors = "The sector service agrees with the filesystem service"
    case links = "A link gives no more than its maker has"
    case leaving = "Leaving a share gives no access"
    case kept = "A kept item is open to those who could restore it, and may remove files now"
    case vanishing = "A kept item vanishes only by a command, by expiry, by thinning, or for a user's write"
    case saving = "A save in a share costs its writer"
    case handover = "A folder that leaves a share costs the mover"
    case deadEnd = "Some user can free the space of each file"
    case access = "'btrpc access' equals what each person can do"
  }

  static let rootOwner = "/owner"
  static let group = "/team"
  static let people = ["/team/ann", "/team/bob", "/cat"]

  let root: String
  let sealedRoot: SealedDirectory
  /// Stops the node, which forgets its running tasks, and starts it again.
  let restart: () async throws -> Void
  var log: [String] = []
  private(set) var counts: [ShareSituation: Int] = [:]
  private let clients: [Client]
  private var random: SeededRandom

  /// - Parameter clients: the first belongs to the owner of `/`.
  init(seed: UInt64, clients: [Client], restart: @escaping () async throws -> Void) throws {
    self.restart = restart
    (self.root, self.clients, self.random) = ("/\(seed)", clients, SeededRandom(seed: seed))
    self.sealedRoot = try SealedDirectory(clients[0], TreePath(parsing: self.root))
  }

  var owner: Client { self.clients[0] }

  func chance(_ percent: Int) -> Bool { self.random.chance(percent) }
  func pick<Value>(_ values: [Value]) -> Value { values[self.random.number(0...values.count - 1)] }

  /// Usually picks a preferred value, if there is one.
  func pick<Value>(_ values: [Value], preferring isPreferred: (Value) -> Bool) -> Value {
    let preferred = values.filter(isPreferred)
    return self.pick(!preferred.isEmpty && self.chance(85) ? preferred : values)
  }

  /// A random machine of a person.
  func client(_ person: String, mayBeLogin: Bool = true) -> Client {
    self.pick(self.clients.filter { $0.profile.person == person && (mayBeLogin || !$0.profile.isLogin) })
  }

  func count(_ situation: ShareSituation, if occurs: Bool = true) {
    if occurs { self.counts[situation, default: 0] += 1 }
  }

  func require(_ holds: Bool, _ rule: Rule, _ detail: @autoclosure () -> String) throws {
    if !holds { throw TestError("Broken rule: \(rule.rawValue): \(detail())") }
  }

  /// Tries to read a file, or to list a directory.
  func reads(_ entry: SharedTree.Entry, _ client: Client) async throws -> Bool {
    try await self.succeeds {
      if entry.isDirectory {
        for try await _ in client.list(entry.path) {}
      } else {
        _ = try await client.readBytes(entry.path)
      }
    }
  }

  /// Tries to write a file in place, or to add a name to a directory.
  func writes(_ entry: SharedTree.Entry, _ client: Client) async throws -> Bool {
    guard entry.isDirectory else {
      return try await self.succeeds { try await client.writeBytes([2], to: entry.path, .at(offset: 0)) }
    }
    let adds = try await self.succeeds { try await client.writeBytes([], to: entry.path + "/probe") }
    if adds { try await client.removeLeavingVersions(entry.path + "/probe") }
    return adds
  }

  func succeeds<Value>(_ call: () async throws -> Value) async throws -> Bool { try await self.refusal(call) == nil }

  /// Nil if the call succeeds. Other failures than refusals are thrown.
  func refusal<Value>(_ call: () async throws -> Value) async throws -> BlocktreeError? {
    do {
      _ = try await call()
      return nil
    } catch let error as BlocktreeError
      where [.permissionDenied, .notFound, .alreadyExists, .failedPrecondition, .invalidArgument].contains(error.code)
    {
      return error
    }
  }
}
