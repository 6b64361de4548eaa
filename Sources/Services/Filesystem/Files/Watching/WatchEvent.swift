// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Trust

/// A change that a watch reports.
package struct WatchEvent: Hashable, Sendable {
  package enum Kind: Hashable, Sendable {
    case created
    /// The content of a file was written, or another file has taken the name.
    case changed
    case attributesChanged
    case removed
    case renamed(from: TreePath)
    /// Files in a directory may have been removed or renamed, and it is unknown which.
    case namesChanged
    /// Changes after the requested position are no longer known.
    case changesLost
    /// The directory is not watched, because other processes serve it, or because this one cannot read it.
    case unwatched
  }

  package let kind: Kind
  package let path: TreePath
  package let fileID: FileID
  package let type: FileType
  /// Nil if it is unknown.
  package let version: Version?

  package init(_ kind: Kind, _ path: TreePath, _ fileID: FileID, _ type: FileType, _ version: Version? = nil) {
    self.kind = kind
    self.path = path
    self.fileID = fileID
    self.type = type
    self.version = version
  }
}

/// Changes, and the position after them.
package struct WatchReport: Hashable, Sendable {
  package var events: [WatchEvent]
  package var position: [UInt8]
}

package enum WatchLimits {
  /// Names that one watch covers.
  package static let namesPerWatchMax = 200_000
  /// Names that all watches at a process cover. They need about 300 MB of memory.
  package static let namesMax = 1_000_000
  package static let watchesPerPrincipalMax = 1_024
  package static let watchesMax = 16_384
  /// Events in one message.
  package static let eventsPerReportMax = 1_000
  package static let waitMax = Duration.seconds(60)
  /// How often to look for changes that the cluster's own log does not show, and to check the caller's permission.
  static let checkInterval = Duration.seconds(2)
  /// How long a watch waits for another directory before it ends, so that it survives a swap by two renames.
  static let replacementWait: Duration = .seconds(2)
  /// The shortest pause between two reads of the log is this, times the number of watches at the process.
  static let pausePerWatch = Duration.microseconds(10)
  /// If a pause would be shorter than this, there is none.
  static let pauseMin = Duration.milliseconds(1)
  /// After each change, a watch reads all names of the directory again, which takes a second in a very large one.
  static let pauseMax = Duration.seconds(2)
  /// How often to read the path if nothing has changed.
  static let pathCheckInterval = Duration.seconds(10)
  /// How often the caller gets a new position if it gets no events, so that it can continue later. In nanoseconds.
  static let idlePositionReportInterval: Int64 = 15_000_000_000
  /// Inodes of other clusters to read in one interval.
  static let otherClusterInodesPerCheckMax = 256
  /// The largest expected difference between the clocks of two clusters, in nanoseconds.
  static let clockDifferenceMax: Int64 = 60_000_000_000
}
