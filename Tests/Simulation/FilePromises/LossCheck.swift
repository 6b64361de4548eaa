// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// The third promise, for the trash: a content disappears only if the command asks for that, or needs its space.
struct LossCheck {
  let step: Step

  /// The number of quick saves that are all kept.
  static let burstCount: Int = 8

  private var before: Snapshot { self.step.before }
  private var after: Snapshot { self.step.after }

  var violations: [String] {
    let kept = Set(self.after.entries.map(\.content))
    let lost = self.before.entries.filter { $0.content != .empty && !kept.contains($0.content) && !self.isGivenUp($0) }
    guard let quota = self.step.quota else { return lost.map { "\(self.step.action.name) has lost a content: \($0)" } }
    let used: Int = quota.sectorCount(of: self.after.entries)
    if used > max(quota.sectorCountMax, quota.sectorCount(of: self.before.entries)) {
      return ["the quota is exceeded: \(used) of \(quota.sectorCountMax) sectors"]
    }
    if lost.isEmpty { return [] }
    let gone = self.before.entries.filter { entry in !self.after.entries.contains { $0.id == entry.id } }
    let needed: Int = used + quota.sectorCount(of: lost + gone) + self.temporarySectorCount
    return lost.compactMap { entry in
      let isNeeded: Bool =
        needed > quota.sectorCountMax && lost.contains { $0.content == entry.content && quota.covers($0) }
      return isNeeded ? nil : "a content was deleted in vain: \(entry)"
    }
  }

  /// An open file counts beside its copy until it is closed.
  private var temporarySectorCount: Int {
    if case .putWhileOpen = self.step.action { self.step.replaced?.content.sectorCount ?? 0 } else { 0 }
  }

  private func isGivenUp(_ entry: Snapshot.Entry) -> Bool {
    switch self.step.action {
    case .append, .overwrite, .truncate: if entry.id == self.step.replaced?.id { return true }
    case .delete(let path, let withVersions):
      return entry.path == path || withVersions && entry.standing == .version(of: path)
    case .discard(let path): if entry.path == path { return !entry.isLive || !self.before.hasTrash(for: entry) }
    case .restoreInPlace, .restoreLastVersion: return false
    default:
      if let replaced = self.step.replaced, entry.id == replaced.id { return !self.before.hasTrash(for: replaced) }
    }
    // The replaced content is the newest version now, so one of many older ones may be thinned out.
    guard let file = self.before.file(of: entry) else { return false }
    return self.before.versions(of: file.path).count >= Self.burstCount && self.after[file.path]?.state != file.state
  }
}
