// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
private import Support
internal import SwiftProtobuf
internal import Transport
package import Trust

/// Finds credential files, or directories with a trash, by asking each cluster. A cluster that fails costs only its
/// part of the result.
package struct TreeSearch: Sendable {
  package enum Subject: Sendable {
    case credentials
    /// The credentials, and also failures for directories whose keys are lost.
    case credentialsAndLostKeys
    /// Does not include the trash inside removed directories.
    case trash
  }

  package struct Findings: Sendable {
    package var credentials: [TreePath: FileID] = [:]
    /// The directories that may have items in their trash.
    package var trashDirectories: Set<TreePath> = []
    /// The directories with clusters of their own.
    package var delegated: Set<TreePath> = []
    /// The key-isolated directories whose key only nodes hold, in a search for lost keys.
    package var nodeOnlyKeys: Set<TreePath> = []
    /// The directories that were not searched, or only in part.
    package var failures: [TreePath: BlocktreeError] = [:]
    /// The directories that a search in one cluster has named, but not entered: sites, and unreadable directories.
    package fileprivate(set) var skipped: [TreePath] = []

    package init() {}

    fileprivate mutating func add(_ other: Findings) {
      self.credentials.merge(other.credentials) { $1 }
      self.trashDirectories.formUnion(other.trashDirectories)
      self.delegated.formUnion(other.delegated)
      self.nodeOnlyKeys.formUnion(other.nodeOnlyKeys)
      self.failures.merge(other.failures) { $1 }
      self.skipped += other.skipped
    }
  }

  private static let parallelCount: Int = 32
  private static let closed: BlocktreeError = BlocktreeError(
    code: .permissionDenied, reason: .permissionDenied, message: "You may not do this.")

  private let client: Client
  private let subject: Subject
  private let deadline: ContinuousClock.Instant?

  /// - Parameter limit: after this time, the remaining directories count as failures.
  package init(_ client: Client, for subject: Subject, within limit: Duration? = nil) {
    (self.client, self.subject, self.deadline) = (client, subject, limit.map { .now + $0 })
  }

  /// Searches at and below some directories, in all clusters.
  package func run(from tops: [TreePath]) async throws -> Findings {
    let all: Mutex<Findings> = Mutex(Findings())
    all.withLock { $0.skipped = tops }
    while case let level = all.withLock({ exchange(&$0.skipped, with: []) }), !level.isEmpty {
      try await Parallel.forEach(level, limit: Self.parallelCount) { top in
        let found: Findings = try await self.runInOneCluster(from: top)
        all.withLock { $0.add(found) }
      }
    }
    return all.withLock { $0 }
  }

  /// Searches only the cluster that serves a directory.
  package func runInOneCluster(from top: TreePath) async throws -> Findings {
    var found: Findings = Findings()
    do { try await self.ask(at: top, &found) } catch let error as BlocktreeError { found.failures[top] = error }
    return found
  }

  private func ask(at top: TreePath, _ found: inout Findings) async throws {
    var cursor: Data = Data()
    repeat {
      if let deadline, deadline <= .now { throw BlocktreeError.deadlineExceeded }
      let page: Blocktree_V1_FindEntriesResponse = try await self.page(at: top, after: cursor)
      for entry in page.entries {
        guard let relative = try? TreePath(parsing: entry.relativePath) else {
          throw BlocktreeError.malformedAnswer("relative_path")
        }
        let path: TreePath = TreePath(found: top.components + relative.components)
        switch entry.kind {
        case .credential: found.credentials[path] = try FileID(entry.fileID)
        case .trash: found.trashDirectories.insert(path)
        case .closed: found.failures[path] = Self.closed
        default:
          // Asking for the same directory again would never end.
          guard path != top else { throw BlocktreeError.malformedAnswer("relative_path") }
          if entry.kind == .delegated { found.delegated.insert(path) }
          found.skipped.append(path)
        }
      }
      for text in page.nodeOnlyKeyPaths {
        guard let relative = try? TreePath(parsing: text) else {
          throw BlocktreeError.malformedAnswer("node_only_key_paths")
        }
        found.nodeOnlyKeys.insert(TreePath(found: top.components + relative.components))
      }
      if page.isStale { found.failures[top] = .staleListing }
      cursor = page.nextCursor
    } while !cursor.isEmpty
  }

  private func page(at top: TreePath, after cursor: Data) async throws -> Blocktree_V1_FindEntriesResponse {
    try await self.client.core.performRouted("\(top)", timeout: self.client.timeout, isMutation: false) { attempt in
      var request: Blocktree_V1_FindEntriesRequest = Blocktree_V1_FindEntriesRequest()
      (request.path, request.cursor) = (attempt.path, cursor)
      request.subject = self.subject == .trash ? .trash : .credentials
      request.checksKeys = self.subject == .credentialsAndLostKeys
      return try await attempt.call { [request] in try await $0.filesystem.findEntries(request, options: $1) }
    }
  }
}
