// SPDX-License-Identifier: Apache-2.0

package import Trust

/// The reason why a directory cannot be taken back from its cluster, why this cannot be cancelled, or why the directory
/// cannot be cut off meanwhile.
package enum DrainRefusal: Hashable, Sendable {
  /// The directory has no cluster of its own.
  case notDelegated
  /// A subdirectory has a cluster of its own.
  case hasNestedCluster
  /// Processes below the directory host the sector or filesystem service. They are left over from an earlier drain, or
  /// have never run. The list is not empty.
  case containsProcesses([TreePath])
  /// The parent cluster has no key for the directory, or for a file in it. Or the directory is cut off, or is inside
  /// one that is.
  case noKey
  /// A restore has left files in the directory without a name or key. The root key can still bring them back.
  case hasHiddenFiles
  /// The two clusters use different sector sizes.
  case sectorSizesDiffer
  /// The directory cannot be cut off now, because it, or one below it, is being taken back.
  case underWay
  /// The drain can only be completed: the directory's cluster is already retired.
  case finishing

  /// The most processes that an error lists.
  static let listedProcessesMax = 16

  /// The cause in error metadata.
  private var causeCode: String {
    switch self {
    case .notDelegated: "NOT_DELEGATED"
    case .hasNestedCluster: "NESTED"
    case .containsProcesses: "PROCESSES"
    case .noKey: "NO_KEY"
    case .hasHiddenFiles: "HIDDEN_FILES"
    case .sectorSizesDiffer: "SECTOR_SIZE"
    case .underWay: "UNDER_WAY"
    case .finishing: "FINISHING"
    }
  }

  /// The error's metadata, for programs: the cause and the processes.
  var metadata: [String: String] {
    guard case .containsProcesses(let paths) = self else { return ["cause": self.causeCode] }
    return ["cause": self.causeCode, "processes": paths.map(\.description).joined(separator: ",")]
  }

  /// The reason in words, for people.
  var sentence: String {
    switch self {
    case .notDelegated: "it has no cluster of its own"
    case .hasNestedCluster: "a directory below it has a cluster of its own"
    case .containsProcesses(let paths):
      "nodes below it must be removed first: \(paths.map(\.description).joined(separator: ", "))"
    case .noKey: "the parent cluster has no key for it, or for something in it"
    case .hasHiddenFiles:
      "a restore has hidden files in it; first follow docs/recovery.md#files-are-missing-at-a-site"
    case .sectorSizesDiffer: "the clusters store sectors of different sizes"
    case .underWay: "it, or a directory below it, is being taken back"
    case .finishing: "the operation is about to finish, or has finished"
    }
  }
}
