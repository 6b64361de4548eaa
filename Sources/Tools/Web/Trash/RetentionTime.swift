// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// The time for which removed files are kept, as text.
package enum RetentionTime {
  /// Says how long files that are removed from a directory are kept: 0 if not at all, nil if unknown.
  package static func sentence(_ seconds: UInt32?) -> String {
    switch seconds {
    case nil: "It is unknown how long deleted files stay in this trash."
    case 0: "The trash is off here: files are deleted permanently."
    case let seconds?: "Deleted files stay in the trash for \(self.text(seconds)), unless space runs out."
    }
  }

  package static func text(_ seconds: UInt32) -> String {
    for (unit, name) in [(UInt32(86_400), "day"), (3_600, "hour"), (60, "minute")] where seconds % unit == 0 {
      let count = seconds / unit
      return "\(count) \(name)\(count == 1 ? "" : "s")"
    }
    return "\(seconds) seconds"
  }
}

extension Client {
  /// How long a file is kept, in seconds, after it is removed from this directory; also applies to the directory itself
  /// if it is removed. 0 if files are removed at once.
  ///
  /// - Throws: if the time is unknown.
  func removedFileRetentionSeconds(of directory: WebPath) async throws -> UInt32 {
    if let rule = try? await self.access(to: directory.text).trashRule {
      if case .kept(let seconds) = rule { return seconds }
      return 0
    }
    // The node sends no rule if it is unreadable, or if the path leads through a hidden directory.
    var next: WebPath? = directory
    while let path = next {
      let info = try await self.stat(path.text, followsLink: false)
      if case .kept(let seconds)? = info.trash { return seconds }
      // Settings of the directories above do not apply to another cluster.
      if let generation = info.servedByGeneration, generation != 0 { return 0 }
      next = path.parent
    }
    return 0
  }

  /// The shortest time for which any of these files and directories will be kept after removal, in seconds. 0 if one of
  /// them will not be kept.
  ///
  /// - Throws: if the time is unknown.
  func shortestRetentionSeconds(removing places: [WebPath]) async throws -> UInt32 {
    var shortest: UInt32?
    for place in places {
      let info = try await self.stat(place.text, followsLink: false)
      if info.type == .credential { return 0 }
      let time = try await self.removedFileRetentionSeconds(
        of: info.type == .directory ? place : place.parent ?? .root)
      if time == 0 { return 0 }
      shortest = min(shortest ?? time, time)
    }
    return shortest ?? 0
  }
}
