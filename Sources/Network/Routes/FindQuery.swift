// SPDX-License-Identifier: Apache-2.0

package import Trust

/// Which processes a query asks for.
package enum FindKind: Hashable, Sendable {
  /// All processes whose credential files lie directly in the scope.
  case contained
  /// The processes in the closest directory at or above the scope that has any.
  case nearest
}

/// A query for processes.
package struct FindQuery: Hashable, Sendable, CustomStringConvertible {
  package let kind: FindKind
  /// The service that the processes must host; nil for any.
  package let service: Service?
  /// Any path, of a directory or a file.
  package let scope: TreePath

  package init(kind: FindKind, service: Service?, scope: TreePath) {
    self.kind = kind
    self.service = service
    self.scope = scope
  }

  package var description: String {
    let kind = self.kind == .contained ? "contained in" : "nearest to"
    return "\(self.service?.name ?? "any service") \(kind) \(self.scope)"
  }
}

/// The result of a query: processes of one directory.
package struct MatchingProcesses: Hashable, Sendable {
  /// The directory that contains the processes; nil when there are none.
  package let directory: TreePath?
  package let processes: [KnownProcess]
  /// How long the result may be cached, even if it is empty.
  package let lifetime: Duration
  /// Whether the result comes from a copy that could not be compared with the directory's own cluster.
  package let mayBeStale: Bool

  package init(directory: TreePath?, processes: [KnownProcess], lifetime: Duration, isStale: Bool = false) {
    self.directory = processes.isEmpty ? nil : directory
    self.processes = processes
    self.lifetime = lifetime
    self.mayBeStale = isStale
  }

  package static func empty(for lifetime: Duration) -> MatchingProcesses {
    MatchingProcesses(directory: nil, processes: [], lifetime: lifetime)
  }

  package var isEmpty: Bool { self.processes.isEmpty }
}

/// The processes of another directory, which know the answer or the next processes to ask.
package struct Redirect: Hashable, Sendable {
  /// The maximum number of processes in one redirect.
  package static let processCountMax = 16

  /// The directory that contains the processes. Its cluster answers the next query.
  package let directory: TreePath
  package let processes: [KnownProcess]
  package let lifetime: Duration
  /// For a query for the nearest processes: the result if no process further down the path is nearer. Nil if the
  /// cluster did not say. Empty if the part of the path that the answering cluster stores has no such process.
  package let nearestAboveIfReported: MatchingProcesses?

  package init(
    directory: TreePath, processes: [KnownProcess], lifetime: Duration, nearestAbove: MatchingProcesses? = nil
  ) {
    self.directory = directory
    self.processes = Array(processes.prefix(Self.processCountMax))
    self.lifetime = lifetime
    self.nearestAboveIfReported = nearestAbove
  }
}

/// The answer of a process to a query.
package enum FindAnswer: Hashable, Sendable {
  case found(MatchingProcesses)
  case redirect(Redirect)
}

/// How long answers may be cached, counted from when they are made.
package enum AnswerLifetime {
  /// For answers that name processes. This limits how long a process is used after its credential file was removed.
  package static let positive = Duration.seconds(30)
  /// For the answer that there is no such process. Short, so that a process that was just added is found soon.
  package static let negative = Duration.seconds(2)
}
