// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
private import Support
internal import SwiftProtobuf
internal import Transport
package import Trust

/// Finds credential files, or directories with a trash, by asking each cluster. A cluster that fails costs only its
/// part of the result. Where nodes run an earlier release, the search lists one directory after the other.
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
    /// The directories with clusters of their own. Earlier releases name none.
    package var delegated: Set<TreePath> = []
    /// The key-isolated directories whose key only nodes hold, in a search for lost keys. Earlier releases name none.
    package var nodeOnlyKeys: Set<TreePath> = []
    /// The directories that were not searched, or only in part.
    package var failures: [TreePath: BlocktreeError] = [:]
    /// The directories whose nodes run an earlier release, so that `delegated` may lack directories below them.
    package var walked: Set<TreePath> = []
    /// The directories to search next.
    fileprivate var pending: [Start] = []

    /// The directories that a search in one cluster has named, but not entered: sites, and unreadable directories.
    package var skipped: [TreePath] { self.pending.filter { !$0.isWalked }.map(\.path) }

    package init() {}

    fileprivate mutating func add(_ other: Findings) {
      self.credentials.merge(other.credentials) { $1 }
      self.trashDirectories.formUnion(other.trashDirectories)
      self.delegated.formUnion(other.delegated)
      self.nodeOnlyKeys.formUnion(other.nodeOnlyKeys)
      self.failures.merge(other.failures) { $1 }
      self.walked.formUnion(other.walked)
      self.pending += other.pending
    }
  }

  fileprivate struct Start: Sendable {
    let path: TreePath
    /// Whether the nodes are known to run an earlier release.
    var isWalked: Bool = false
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
    all.withLock { $0.pending = tops.map { Start(path: $0) } }
    while case let level = all.withLock({ exchange(&$0.pending, with: []) }), !level.isEmpty {
      try await Parallel.forEach(level, limit: Self.parallelCount) { start in
        let found: Findings = try await self.search(start)
        all.withLock { $0.add(found) }
      }
    }
    return all.withLock { $0 }
  }

  /// Searches only the cluster that serves a directory.
  package func runInOneCluster(from top: TreePath) async throws -> Findings { try await self.search(Start(path: top)) }

  private func search(_ start: Start) async throws -> Findings {
    var found: Findings = Findings()
    do {
      do {
        if !start.isWalked {
          try await self.ask(at: start.path, &found)
          return found
        }
      } catch let error as BlocktreeError where error.isUnknownCall {
        found.walked.insert(start.path)
      }
      try await self.list(start.path, &found)
    } catch let error as BlocktreeError {
      found.failures[start.path] = error
    }
    return found
  }

  private func requireTime() throws(BlocktreeError) {
    if let deadline, deadline <= .now { throw .deadlineExceeded }
  }

  private func ask(at top: TreePath, _ found: inout Findings) async throws {
    var cursor: Data = Data()
    repeat {
      try self.requireTime()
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
          found.pending.append(Start(path: path))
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
      attempt.clusterCallState.hasFallback = true
      return try await attempt.call { [request] in try await $0.filesystem.findEntries(request, options: $1) }
    }
  }

  private func list(_ directory: TreePath, _ found: inout Findings) async throws {
    try self.requireTime()
    for try await entry in self.client.list("\(directory)") {
      let path: TreePath = try directory.child(entry.name)
      if entry.type == .directory { found.pending.append(Start(path: path, isWalked: true)) }
      if entry.type == .credential { found.credentials[path] = entry.id }
    }
    found.trashDirectories.insert(directory)
  }
}
