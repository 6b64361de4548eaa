// SPDX-License-Identifier: Apache-2.0

/// The Unicode forms in which rclone has recently listed folders.
///
/// rclone takes two forms of one folder for two folders with equal files. To move one to the other, it lists both, and
/// then only removes the files.
package struct RcloneSpellings: Sendable {
  package typealias Instant = ContinuousClock.Instant

  private struct Folder {
    var latest: WebPath
    var listed: Instant
    /// The form that was listed before `latest`, and until when that matters.
    var other: (path: WebPath, expiry: Instant)?
  }

  private static let countMax: Int = 4_096
  private static let window: Duration = .seconds(300)
  /// A move outlasts the window while its removals are at most this far apart.
  private static let pauseMax: Duration = .seconds(30)

  /// By the names of the path, which are equal in any Unicode form.
  private var folders: [[String]: Folder] = [:]

  package init() {}

  package mutating func noteListing(of path: WebPath, now: Instant) {
    guard path.meansDirectory, path.text.utf8.contains(where: { $0 >= 0x80 }) else { return }
    var folder: Folder = Folder(latest: path, listed: now, other: nil)
    if let former = self.folders.removeValue(forKey: path.names) {
      folder.other = former.other
      if former.latest != path { folder.other = (path: former.latest, expiry: former.listed + Self.window) }
    }
    if self.folders.count >= Self.countMax, let oldest = self.folders.min(by: { $0.value.listed < $1.value.listed }) {
      self.folders[oldest.key] = nil
    }
    self.folders[path.names] = folder
  }

  /// Notes an attempt to remove a path. Returns both forms of each folder above it that was listed in two.
  package mutating func noteRemoval(of path: WebPath, now: Instant) -> [(WebPath, WebPath)] {
    var pairs: [(WebPath, WebPath)] = []
    for depth in path.names.indices {
      let names: [String] = Array(path.names.prefix(depth))
      guard let folder = self.folders[names], let other = folder.other, now < other.expiry else { continue }
      self.folders[names]?.other = (path: other.path, expiry: max(other.expiry, now + Self.pauseMax))
      pairs.append((folder.latest, other.path))
    }
    return pairs
  }
}
