// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// Permissions beyond owner, group and mode, and access to keys. A principal with the key of a directory can read the
/// directory and everything below it directly from any process that stores it: see ``Client/openSealed(_:)``.
///
/// These calls go to the processes that serve the parent directory, which stores the key of the file. Only the owner of
/// the file and the owner of the root directory may make them. A change is durable when the method returns, and is
/// retried safely when its answer was lost.
extension Client {
  /// Gives a principal or group permission, and replaces its former entry in the access list.
  ///
  /// - Parameters:
  ///   - path: symbolic links are followed, but not out of the cluster that serves the path.
  ///   - principal: the path of its credential, or of the directory that is the group.
  ///   - permission: 4 read, 2 write, 1 execute (for a directory: pass through); at least one.
  ///   - withKey: whether the principal also gets the key, encrypted for it. This requires permission to read, and is
  ///     not possible for groups.
  @discardableResult
  public func grant(
    _ path: String, to principal: String, isGroup: Bool = false, permission: UInt8, withKey: Bool = false
  ) async throws -> FileInfo {
    let principal = try self.treePath(principal)
    let response = try await self.callWithOperationID(path) { path, id, service, options in
      try await service.grant(
        .with {
          $0.path = path
          $0.principal = principal
          $0.isGroup = isGroup
          $0.permission = UInt32(permission)
          $0.withKey = withKey
          if let id { $0.operation = id }
        }, options: options)
    }
    return try FileInfo(response.info)
  }

  /// Revokes a permission given by ``grant(_:to:isGroup:permission:withKey:)``. If the principal had the key, the file
  /// and everything below get new keys: the former key cannot decrypt data written from then on.
  ///
  /// - Parameter principal: its credential may have been removed already.
  /// - Returns: the file, and the task that encrypts existing data again; nil if the principal had no key.
  @discardableResult
  public func revoke(
    _ path: String, from principal: String, isGroup: Bool = false
  ) async throws -> (info: FileInfo, task: BackgroundTask?) {
    let principal = try self.treePath(principal)
    let response = try await self.callWithOperationID(path) { path, id, service, options in
      try await service.revoke(
        .with {
          $0.path = path
          $0.principal = principal
          $0.isGroup = isGroup
          if let id { $0.operation = id }
        }, options: options)
    }
    return (try FileInfo(response.info), response.hasTask ? try BackgroundTask(response.task) : nil)
  }

  /// Creates a new key for a file or directory, and for everything below, as a revocation does.
  ///
  /// - Returns: the file, and the task that encrypts existing data again.
  @discardableResult
  public func rekey(_ path: String) async throws -> (info: FileInfo, task: BackgroundTask?) {
    let response = try await self.callWithOperationID(path) { path, id, service, options in
      try await service.rekey(
        .with {
          $0.path = path
          if let id { $0.operation = id }
        }, options: options)
    }
    return (try FileInfo(response.info), response.hasTask ? try BackgroundTask(response.task) : nil)
  }

  /// Isolates a directory: gives it a new key, and removes the key from its entry in the parent directory. From then on
  /// only principals with a readcap can read the directory. The processes that serve the directories above cannot.
  /// The former key still opens older data until a rekey of the directory has finished.
  ///
  /// - Parameter isCutOff: false to put the key back, which only a process that has the key can do.
  @discardableResult
  public func setCutOff(_ path: String, _ isCutOff: Bool) async throws -> FileInfo {
    let response = try await self.callWithOperationID(path) { path, id, service, options in
      try await service.cutOff(
        .with {
          $0.path = path
          $0.isCutOff = isCutOff
          if let id { $0.operation = id }
        }, options: options)
    }
    return try FileInfo(response.info)
  }

  // MARK: Tasks

  /// Starts to move a directory's data from its own cluster to that of the parent directory, or cancels that. The
  /// directory stays usable. Afterwards it belongs to the parent's cluster, and its own processes can be removed.
  ///
  /// - Throws: with the reason ``BlocktreeError/Reason/drainRefused``; metadata: `cause`.
  public func drain(_ path: String, cancelling: Bool = false) async throws -> BackgroundTask {
    let path = try self.treePath(path)
    let response = try await self.core.performRouted(path, levels: 1, timeout: self.timeout, isMutation: true) {
      attempt in
      let request = Blocktree_V1_DrainRequest.with {
        $0.path = attempt.path
        $0.cancel = cancelling
      }
      return try await attempt.call { connection, options in
        try await connection.filesystem.drain(request, options: options)
      }
    }
    return try BackgroundTask(response.task)
  }

  /// The background tasks for files and directories at or below a path: running tasks, oldest first, and recently
  /// finished ones. The client asks the processes that serve the path and those that serve the parent directory. Tasks
  /// of clusters further down are not included. The call fails if one of the two clusters cannot be reached.
  ///
  /// Only for the owner of the path and the owner of the root directory.
  public func tasks(at path: String = "/") async throws -> [BackgroundTask] {
    let (tasks, gap): ([BackgroundTask], BlocktreeError?) = try await self.tasksAndGap(at: path)
    if let gap, gap.isTransient || gap.code == .deadlineExceeded { throw gap }
    return tasks
  }

  /// The result of ``tasks(at:)``, and the error of a cluster whose tasks are missing in it.
  package func tasksAndGap(at path: String) async throws -> (tasks: [BackgroundTask], gap: BlocktreeError?) {
    let path = try self.treePath(path)
    let fromParent: [BackgroundTask]
    let (first, second) = self.withSplitTimeout
    do {
      fromParent = try await first.tasksOfAncestorCluster(at: path, levels: 1)
    } catch let error as BlocktreeError {
      // The owner of a directory may see the tasks of its own processes even if the parent's processes refuse.
      guard let own = try? await first.tasksOfAncestorCluster(at: path, levels: 0) else { throw error }
      return (own, error)
    }
    // If the cluster that serves the path cannot be asked now, still return the parent's tasks.
    let own: [BackgroundTask]
    do {
      try await second.requireReachableCluster(serving: path)
      own = try await second.tasksOfAncestorCluster(at: path, levels: 0)
    } catch {
      return (fromParent, error as? BlocktreeError)
    }
    let known = Set(fromParent.map(\.id))
    return (fromParent + own.filter { !known.contains($0.id) }, nil)
  }

  /// Throws if the cluster that serves a directory does not answer. Calls about the directory itself do not show that,
  /// because the parent cluster answers them instead.
  package func requireReachableCluster(serving path: String) async throws {
    guard let inside = try? TreePath(parsing: self.treePath(path)).child("-") else { return }
    _ = try await self.core.resolveAndConnectForWriting(inside.description, timeout: self.timeout)
  }

  /// The current state of a task; nil if the processes that started it no longer remember it.
  public func task(_ task: BackgroundTask) async throws -> BackgroundTask? {
    let (first, second) = self.withSplitTimeout
    let fromParent = try await first.tasksOfAncestorCluster(at: task.path, levels: 1)
    if let found = fromParent.first(where: { $0.id == task.id }) { return found }
    // A directory's own cluster combines tasks into one for the whole directory if it has too many.
    return try await second.tasksOfServingCluster(at: task.path).first { $0.id == task.id }
  }

  /// Clients for one call to the parent directory's cluster, and for two to the cluster that serves the path. The calls
  /// together take no longer than one operation may.
  private var withSplitTimeout: (parent: Client, serving: Client) {
    var (parent, serving) = (self, self)
    parent.timeout = self.timeout.map { $0 / 2 }
    serving.timeout = self.timeout.map { $0 / 4 }
    return (parent, serving)
  }

  private func tasksOfServingCluster(at path: String) async throws -> [BackgroundTask] {
    // Find out which cluster serves the path.
    _ = try? await self.core.resolveAndConnectForWriting(path, timeout: self.timeout)
    return try await self.tasksOfAncestorCluster(at: path, levels: 0)
  }

  private func tasksOfAncestorCluster(at path: String, levels: Int) async throws -> [BackgroundTask] {
    let response = try await self.core.performRouted(path, levels: levels, timeout: self.timeout, isMutation: false) {
      attempt in
      let request = Blocktree_V1_ListTasksRequest.with { $0.path = attempt.path }
      return try await attempt.call { connection, options in
        try await connection.filesystem.listTasks(request, options: options)
      }
    }
    guard response.tasks.count <= BackgroundTask.tasksPerAnswerMax else {
      throw BlocktreeError.malformedAnswer("tasks")
    }
    return try response.tasks.map { (message) throws(BlocktreeError) in try BackgroundTask(message) }
  }

  /// Calls the cluster that serves the directory `levels` above, with an operation id that makes retries safe.
  func callWithOperationID<Response>(
    _ path: String, levels: Int = 1,
    _ body: (String, Blocktree_V1_OperationId?, any Blocktree_V1_FilesystemService.ClientProtocol, CallOptions)
      async throws -> Response
  ) async throws -> Response {
    let path = try self.treePath(path)
    return try await self.core.performRouted(path, levels: levels, timeout: self.timeout, isMutation: true) { attempt in
      let path = attempt.path
      return try await attempt.callWithOperationID { try await body(path, $0, $1.filesystem, $2) }
    }
  }
}

extension BlocktreeError.Reason {
  /// The process has no key for this, or the caller's readcap is for a former key. Metadata: `file`.
  public static let noKey = BlocktreeError.Reason(rawValue: "NO_KEY")
  /// The directory is in the last step of its move to the parent's cluster. Nothing can be changed until that is done,
  /// which takes a moment.
  public static let generationFrozen = BlocktreeError.Reason(rawValue: "GENERATION_FROZEN")
  /// The directory cannot be moved back from its cluster. Metadata: `cause`, which is `NOT_DELEGATED`, `NESTED`,
  /// `PROCESSES` (`processes` then lists processes below the directory that must be removed first), `NO_KEY`,
  /// `HIDDEN_FILES`, `SECTOR_SIZE`, `UNDER_WAY` or `FINISHING`.
  public static let drainRefused = BlocktreeError.Reason(rawValue: "DRAIN_REFUSED")
}
