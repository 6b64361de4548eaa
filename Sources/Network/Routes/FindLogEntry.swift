// SPDX-License-Identifier: Apache-2.0

package import Trust

/// One step of a search, to show people how a process was found.
package enum FindLogEntry: Hashable, Sendable, CustomStringConvertible {
  /// The answer was cached.
  case remembered(MatchingProcesses, of: FindQuery)
  /// The process's own cluster answered, without a call.
  case askedHere(FindQuery, TreePath)
  /// The search begins with known processes of a directory: cached ones, or those of a profile or join package.
  case began(TreePath, isRemembered: Bool)
  case asked(KnownProcess, FindQuery, hop: Int)
  case found(MatchingProcesses)
  case redirected(to: TreePath, processCount: Int)
  case ledNowhere(from: TreePath, to: TreePath)
  case unreachable(TreePath)
  case unable(TreePath, String)
  case denied(TreePath)
  /// The asked cluster knows no nearer process, so the search continues in its parent cluster.
  case wentUp(FindQuery)

  package var description: String {
    switch self {
    case .remembered(let found, let query): "remembered: \(query): \(Self.text(found))"
    case .askedHere(let query, let home): "asked here, in \(home): \(query)"
    case .began(let directory, let isRemembered):
      "begins in \(directory), \(isRemembered ? "as remembered" : "as given")"
    case .asked(let process, let query, let hop):
      "hop \(hop): asked \(process.path) (\(process.addresses.map(\.description).joined(separator: ", "))): \(query)"
    case .found(let found): "found: \(Self.text(found))"
    case .redirected(let directory, let count): "redirected to \(directory), \(count) nodes"
    case .ledNowhere(let from, let to): "led nowhere: from \(from) to \(to)"
    case .unreachable(let process): "\(process) cannot be reached"
    case .unable(let process, let reason): "\(process) cannot answer: \(reason)"
    case .denied(let process): "\(process) says: permission denied"
    case .wentUp(let query): "no node is nearer; continues in the parent cluster: \(query)"
    }
  }

  private static func text(_ found: MatchingProcesses) -> String {
    guard let directory = found.directory else { return "no node" }
    return "\(found.processes.count) in \(directory)\(found.mayBeStale ? ", perhaps out of date" : "")"
  }
}
