// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Decides which former versions of a file to delete early, because there are many of them.
///
/// The older versions are, the fewer remain: about 70 of a file that changes every minute for a month. The first
/// version and the last one always remain. All times are in seconds.
struct VersionThinning: Sendable {
  private static let minute: Int64 = 60
  private static let hour: Int64 = 3_600
  private static let day: Int64 = 86_400

  /// Versions of at least this age must be this far apart.
  private static let distances: [(age: Int64, distance: Int64)] = [
    (30 * Self.day, 7 * Self.day), (Self.day, Self.day), (Self.hour, Self.hour),
    (Self.burstDuration, Self.burstDuration),
  ]

  /// Versions of this age or less are not thinned out.
  private static let burstDuration = 10 * Self.minute
  /// How many short-lived versions are kept within ``burstDuration``.
  static let burstCountMax = 8

  /// The indexes of the versions to delete.
  ///
  /// The distances are measured from the oldest version, which always remains. If they were measured from the newest
  /// one, each new version would change which of the older ones remain, and in the end all of them would be deleted.
  ///
  /// - Parameter versions: when each version was replaced, and its age by ``TrashClock``.
  static func indexesToDelete(_ versions: [(replaced: Int64, age: Int64)]) -> [Int] {
    let order = versions.indices.sorted { versions[$0].replaced < versions[$1].replaced }
    guard var kept = order.first.map({ versions[$0].replaced }) else { return [] }
    var indexes: [Int] = []
    for index in order.dropFirst().dropLast() {
      let (replaced, age) = versions[index]
      let distance = Self.distances.first { age >= $0.age }?.distance ?? 0
      if replaced - kept < distance { indexes.append(index) } else { kept = replaced }
    }
    return indexes
  }

  /// Whether a new version may be thinned out later. Work that another user has overwritten may exist nowhere else, so
  /// the caller must have written both contents. An unknown author counts as another user.
  static func mayThin(_ version: Edit.RecordDraft, replacedBy successor: Displacement.Successor, for caller: TreePath?)
    -> Bool
  {
    caller != nil && version.currentContent?.actingFor == caller && successor.author == caller
      && version.currentAttributes?.rules.owner == successor.attributes.rules.owner
  }

  /// Whether thinning may delete a version with this note. Any version may go if its file's list of versions is full.
  static func mayDelete(_ note: KeptNote?, versionCount: Int) -> Bool {
    note?.mayBeThinned == true || versionCount >= VersionList.countMax
  }

  /// Whether a file has so many recent versions that a new one takes the place of a short-lived one.
  ///
  /// - Parameter versions: the times when the existing versions were replaced.
  static func isBurst(_ versions: [Int64], at now: Int64) -> Bool {
    versions.count { now - $0 < Self.burstDuration } >= Self.burstCountMax
  }

  static func wasShortLived(created: Int64, replaced: Int64) -> Bool { replaced - created < Self.burstDuration }
}
