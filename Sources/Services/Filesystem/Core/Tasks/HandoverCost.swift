// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

/// The space that the rest of a handover needs in the manager's quota, and the users who pay for it until then.
struct HandoverCost: Sendable {
  private static let payerCountMax: Int = 5

  /// The free space in the manager's quota before the files were counted.
  let freeByteCount: UInt64
  private(set) var byteCount: UInt64 = 0
  private(set) var fileCount: Int = 0
  private var payers: Set<TreePath> = []
  private var hasFurtherPayers: Bool = false

  init(freeByteCount: UInt64) { self.freeByteCount = freeByteCount }

  /// The free space in a manager's quota, in the cluster that stores a folder; `.max` without a quota.
  static func freeByteCount(of manager: TreePath, at folder: FileID, in core: Filesystem) async throws(FilesystemError)
    -> UInt64
  {
    let volume: any Volume = try await core.volumes.volume(of: folder)
    let space: UsableSpace
    do { space = try await volume.space(below: folder, owners: [manager], for: core.identity) } catch {
      throw volume.failure(error)
    }
    guard let (quota, used) = space.limits.first(where: \.quota.isForOwner) else { return .max }
    return quota.limit - min(used, quota.limit)
  }

  mutating func add(_ record: InodeRecord) {
    self.fileCount += 1
    self.byteCount += min(record.countedByteCount, .max - self.byteCount)
    let owner: TreePath = record.attributes.part.rules.owner
    if self.payers.count < Self.payerCountMax { self.payers.insert(owner) }
    if !self.payers.contains(owner) { self.hasFurtherPayers = true }
  }

  /// Whether another attempt can succeed, now that this much space is free.
  func isCovered(by free: UInt64) -> Bool { free >= self.byteCount && free > self.freeByteCount }

  /// Tells the user why the handover waits.
  func problem(manager: TreePath) -> String {
    let names: [String] = self.payers.sorted().map(\.description) + (self.hasFurtherPayers ? ["other users"] : [])
    let payers: String = names.isEmpty ? "their owners" : names.joined(separator: ", ")
    return "the files do not fit the quota of \(manager), so they still count for \(payers)"
  }
}
