// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import Replication
internal import SectorStore
package import Trust

/// The owner of a session: a principal, or a principal of another cluster together with the filesystem service that
/// acts for it here. Sessions opened by such a service are separate from the principal's own.
package struct SessionOwner: Hashable, Sendable {
  let bytes: [UInt8]

  /// - Parameter service: the directory whose filesystem services act for the principal. Nil for the principal's own
  ///   sessions, and for services that may act for everything stored here.
  package init(_ principal: TreePath, through service: TreePath? = nil) {
    // A zero byte separates the two paths. Paths never contain it.
    self.bytes = principal.bytes + (service.map(Self.suffix) ?? [])
  }

  private static func suffix(_ serviceDirectory: TreePath) -> [UInt8] { [0] + serviceDirectory.bytes }

  /// Whether a session belongs to a process itself, or was opened by the services of its directory.
  ///
  /// - Parameter owner: in the form that sessions store.
  static func isOwnOrSiblingSession(_ owner: [UInt8], by process: TreePath) -> Bool {
    if owner == process.bytes { return true }
    guard let suffix = process.parent.map(Self.suffix) else { return false }
    return owner.suffix(suffix.count).elementsEqual(suffix)
  }
}

extension SectorCluster {
  /// Opens a session for a principal. Durable on return.
  ///
  /// - Returns: the session's id, 16 bytes.
  package func openSession(owner: TreePath) async throws(SectorError) -> [UInt8] {
    let session = SessionID.random()
    try await self.storeSession(session, owner: SessionOwner(owner), in: nil)
    return session.bytes
  }

  /// Opens a session here that a principal already has at another cluster, unless it is already open. Durable on
  /// return. The caller must be a filesystem service, see ``CallerRoles/sessionOwner(_:actedForBy:)``.
  ///
  /// - Parameter adopted: the session's id, 16 bytes.
  /// - Throws: `sessionUnknown` if the session has another owner, or was evicted here.
  /// - Returns: the same id.
  @discardableResult
  package func openSession(owner: SessionOwner, adopting adopted: [UInt8]) async throws(SectorError) -> [UInt8] {
    guard let session = SessionID(adopted) else { throw .invalid(field: "session") }
    // If a leader stores the session in the term in which it has found it missing, the entry confirms that read.
    var term: UInt64? = self.replica.readyLeadingTerm
    if try self.isSession(session, ownedBy: owner) != nil { term = nil }
    if term == nil { try await self.waitUntilCurrent() }
    if let isOwned = try self.isSession(session, ownedBy: owner) {
      guard isOwned else { throw .sessionUnknown }
      return adopted
    }
    // In a session that is opened again, a retried operation would look new, and be applied twice.
    let wasLost = try self.log.translating(self.store.wasSessionLost(session))
    if wasLost { throw .sessionUnknown }
    try await self.storeSession(session, owner: owner, in: term)
    // Another call may have opened the session first. The first one to open it owns it.
    guard try self.isSession(session, ownedBy: owner) != false else { throw .sessionUnknown }
    return adopted
  }

  private func storeSession(_ session: SessionID, owner: SessionOwner, in term: UInt64?) async throws(SectorError) {
    _ = try await self.requireLeadingTerm()
    var change = Change()
    change.sessionsOpened = [
      .init(session: session, owner: owner.bytes, openedAt: self.now() / 1_000_000_000)
    ]
    try await self.log.waitUntilDurable(self.log.propose(change, in: term))
  }

  /// Returns nil if the session does not exist.
  private func isSession(_ session: SessionID, ownedBy owner: SessionOwner) throws(SectorError) -> Bool? {
    try self.log.translating(self.store.session(session).map { $0.owner == owner.bytes })
  }

  /// Throws unless a filesystem service may complete the operations of this session: its own, or one of a principal
  /// that it acts for. Used for services that do not cover everything stored here.
  func requireSession(_ session: SessionID, actedForBy process: TreePath) throws(SectorError) {
    let owner = try self.log.translating(self.store.session(session)?.owner)
    guard let owner, SessionOwner.isOwnOrSiblingSession(owner, by: process) else { throw .sessionUnknown }
  }

  /// The bytes that a session stores for an operation of a commit.
  func storedResult(of operation: Commit.Operation, in commit: Commit) -> [UInt8] {
    let digest = commit.isForOtherCallers ? operation.requestDigest : commit.changesDigest
    return StoredResult(operation.result, requestDigest: digest).bytes
  }

  /// The bytes of the ``StoredResult`` of an applied operation; nil if the operation is new.
  package func result(of operation: OperationID, by principal: TreePath) async throws(SectorError) -> [UInt8]? {
    try await self.result(of: operation, by: SessionOwner(principal))
  }

  package func result(of operation: OperationID, by principal: SessionOwner) async throws(SectorError) -> [UInt8]? {
    guard let session = SessionID(operation.session) else { throw .sessionUnknown }
    try await self.waitUntilCurrent()
    return try await self.operationResult(of: operation, in: session, ownedBy: principal)
  }

  /// - Parameter owner: the required owner of the session; nil for any.
  func operationResult(
    of operation: OperationID, in session: SessionID, ownedBy owner: SessionOwner?
  ) async throws(SectorError) -> [UInt8]? {
    let header = try self.log.translating(self.store.session(session))
    guard let header, owner.map({ $0.bytes == header.owner }) ?? true else {
      throw self.log.error(.unknownSession(session))
    }
    // Concurrent operations overtake each other all the time. That must not cost a switch to another thread.
    if self.store.isOperationKnownToBeNew(session, sequence: operation.sequence) { return nil }
    let status = try await self.log.readFromDisk { store throws(StoreError) in
      try store.operationStatus(session, sequence: operation.sequence)
    }
    switch status {
    case .new: return nil
    case .applied(let result): return result
    case .tooOld: throw .operationTooOld
    case .unknownSession: throw .sessionUnknown
    }
  }
}
