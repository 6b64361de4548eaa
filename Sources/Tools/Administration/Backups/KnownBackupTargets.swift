// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient
internal import FoundationEssentials

/// A profile's memory of backup targets. It is stored apart from the plans.
package struct KnownBackupTargets: Codable, Equatable, Sendable {
  private struct Target: Codable, Equatable {
    /// The normalized paths or URIs. Disks that take turns have the same ones.
    var places: [String]
    var identity: String
  }

  private struct Damage: Codable, Equatable {
    var piece: String
    /// Nil if the target had none.
    var identity: String?
  }

  private var targets: [Target] = []
  private var damage: [Damage] = []

  /// For each of the two lists. The oldest entries are dropped.
  private static let countMax: Int = 256

  package func identities(at places: Set<String>) -> Set<String> {
    Set(self.targets.filter { !places.isDisjoint(with: $0.places) }.map(\.identity))
  }

  package mutating func remember(_ identity: String, at places: Set<String>) {
    Self.append(Target(places: places.sorted(), identity: identity), to: &self.targets)
  }

  /// The pieces that may be damaged at a target.
  package func suspects(of identity: String?) -> [String] {
    self.damage.filter { $0.identity == nil || $0.identity == identity }.map(\.piece)
  }

  package mutating func noteDamage(_ piece: String, of identity: String?) {
    Self.append(Damage(piece: piece, identity: identity), to: &self.damage)
  }

  /// Forgets pieces that were checked at a target. Those of unidentified targets stay: they may belong to another one.
  package mutating func forget(_ pieces: [String], of identity: String) {
    self.damage.removeAll { $0.identity == identity && pieces.contains($0.piece) }
  }

  private static func append<Entry: Equatable>(_ entry: Entry, to list: inout [Entry]) {
    list = list.filter { $0 != entry }.suffix(self.countMax - 1) + [entry]
  }

  package static func read(_ directory: String) throws -> KnownBackupTargets {
    try self.decoded(try Profile.readApplicationFile(Profile.backupTargetsFile, in: directory), directory)
  }

  package static func change(_ directory: String, _ body: (inout KnownBackupTargets) -> Void) throws {
    try Profile.changeApplicationFile(Profile.backupTargetsFile, in: directory) { text in
      var known: KnownBackupTargets = try self.decoded(text, directory)
      body(&known)
      return try JSONOutput.text(known) + "\n"
    }
  }

  private static func decoded(_ text: String?, _ directory: String) throws -> KnownBackupTargets {
    guard let text else { return KnownBackupTargets() }
    guard let known = try? JSONDecoder().decode(Self.self, from: Data(text.utf8)) else {
      throw CommandFailure(
        "\(directory)/\(Profile.backupTargetsFile) is damaged; check that the backup disks are there, and remove it")
    }
    return known
  }
}
