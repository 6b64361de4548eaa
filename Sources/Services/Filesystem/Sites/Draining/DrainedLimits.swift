// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors

/// Takes over the limits on space of a drained cluster. A drain never raises a limit of the parent cluster.
struct DrainedLimits: Sendable {
  private let member: SectorCluster
  /// The directory that is being taken back.
  private let directory: FileID
  /// The limits to set, with their scopes in the drained cluster.
  private var settings: [QuotaSetting] = []
  /// One sentence for each limit that ends or changes.
  private(set) var notes: [String] = []

  /// Compares the limits of both clusters. Changes nothing.
  ///
  /// - Parameter requester: identifies the principal that has begun the drain.
  init(
    of volume: any Volume, serving directory: FileID, for requester: TaskQuotaOwner?, in filesystem: Filesystem
  ) async throws(FilesystemError) {
    let member: SectorCluster = try await filesystem.requireMember()
    (self.member, self.directory) = (member, directory)
    let (offered, present): ([QuotaSetting], [Quota])
    do throws(SectorError) {
      offered = try await volume.quotaSettings(for: filesystem.identity)
      present = try await member.quotas.all()
    } catch {
      throw volume.failure(error)
    }
    if offered.isEmpty { return }
    let owners = try await filesystem.knownOwners()
    let mayLimitOwners: Bool = [owners.homeOwner, owners.rootOwner].contains { TaskQuotaOwner($0) == requester }
    for setting in offered { self.decide(setting, present, mayLimitOwners: mayLimitOwners) }
  }

  private mutating func decide(_ setting: QuotaSetting, _ present: [Quota], mayLimitOwners: Bool) {
    let name: String = Self.name(of: setting)
    switch setting.scope {
    case .directory: break
    case .store:
      if let kept = present.first(where: { $0.scope == .directory(self.directory.inode.rawValue) }),
        kept.limit <= setting.limit
      {
        return self.noteReplacement(of: setting, by: kept)
      }
    case .owner:
      if let kept = present.first(where: { $0.scope == setting.scope }) {
        return self.noteReplacement(of: setting, by: kept)
      }
      // The limit also restricts files outside of the directory.
      guard mayLimitOwners else {
        return self.notes.append("\(name) ends, because only the owner of the parent cluster can set it there")
      }
      self.notes.append("\(name) extends to all files of this owner in the parent cluster")
    }
    self.settings.append(setting)
  }

  private mutating func noteReplacement(of setting: QuotaSetting, by kept: Quota) {
    if kept.limit == setting.limit { return }
    self.notes.append("\(Self.name(of: setting)) ends; the parent cluster's limit of \(kept.limit) bytes applies")
  }

  /// Sets the limits in this cluster. Idempotent. The copies must be complete, because they may exceed these limits.
  ///
  /// - Parameters:
  ///   - copies: the copy of each original.
  ///   - generation: the generation of the originals.
  mutating func apply(to copies: [FileID: FileID], of generation: Generation) async throws(FilesystemError) {
    for setting in self.settings {
      do {
        switch setting.scope {
        case .owner: try await self.member.quotas.setQuota(ofOwner: setting.path, limit: setting.limit)
        case .store:
          try await self.member.quotas.setQuota(below: self.directory, path: setting.path, limit: setting.limit)
        case .directory(let inode):
          // A directory without a copy was removed.
          guard let copy = copies[FileID(generation: generation, inode: InodeNumber(inode))],
            try await self.member.record(copy)?.attributes.part.type == .directory
          else { continue }
          try await self.member.quotas.setQuota(below: copy, path: setting.path, limit: setting.limit)
        }
      } catch SectorError.limitReached {
        let name: String = Self.name(of: setting)
        self.notes.removeAll { $0.hasPrefix("\(name) extends") }
        self.notes.append("\(name) ends, because the parent cluster has \(Quota.countMax) limits already")
      } catch {
        throw FilesystemError(error as? SectorError ?? .internalFault("\(error)"), sectorSize: self.member.sectorSize)
      }
    }
  }

  private static func name(of setting: QuotaSetting) -> String {
    let scope: String = if case .owner = setting.scope { "files of \(setting.path)" } else { "\(setting.path)" }
    return "the limit of \(setting.limit) bytes for \(scope)"
  }
}
