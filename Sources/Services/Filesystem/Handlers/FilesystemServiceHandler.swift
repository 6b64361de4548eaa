// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import Foundation
package import GRPCCore
internal import Inodes
internal import SwiftProtobuf
internal import Sectors
package import Traces
package import Transport
package import Trust

/// The gRPC handlers of the filesystem service. Each handler gets the caller from the connection, converts the request
/// to domain types, and calls `Filesystem`.
package struct FilesystemServiceHandler: Blocktree_V1_FilesystemService.SimpleServiceProtocol {
  let parts: FilesystemParts
  var filesystem: Filesystem { self.parts.core }
  let openFiles: OpenFiles
  let bootstrapInfo: BootstrapInfo
  /// Nil if tracing is off.
  let traces: TraceRecorder?
  /// Is notified of session operations.
  let sessionOperationObserver: (any OperationObserver)?

  /// The information that a new process needs to find the domain.
  package struct BootstrapInfo: Sendable {
    package let rootCertificate: [UInt8]
    /// Processes to connect to first, with "host:port" addresses.
    package let startFrom: @Sendable () -> [(path: TreePath, addresses: [String])]
    /// The statements that a new profile or node starts with.
    let news: (@Sendable () -> Blocktree_V1_TrustNews)?

    package init(
      rootCertificate: [UInt8], startFrom: @escaping @Sendable () -> [(path: TreePath, addresses: [String])],
      news: (@Sendable () -> Blocktree_V1_TrustNews)? = nil
    ) {
      self.news = news
      self.rootCertificate = rootCertificate
      self.startFrom = startFrom
    }
  }

  package init(
    _ parts: FilesystemParts, _ openFiles: OpenFiles, introduction: BootstrapInfo, traces: TraceRecorder? = nil,
    watch: (any OperationObserver)? = nil
  ) {
    self.parts = parts
    self.openFiles = openFiles
    self.bootstrapInfo = introduction
    self.traces = traces
    self.sessionOperationObserver = watch
  }

  /// The caller of a request: anonymous, or a principal whose credential is in the tree with the same key.
  func caller(_ context: ServerContext) throws(FilesystemError) -> CallerIdentity { try self.confirm(context.caller) }

  /// Checks that the credential of an authenticated caller is still in the tree. Throws `permissionDenied` if not.
  func confirm(_ caller: Caller) throws(FilesystemError) -> CallerIdentity {
    switch caller {
    case .anonymous: return .anonymous
    case .credential(let credential):
      guard self.filesystem.isConfirmed(credential) else { throw .permissionDenied }
      return credential.identity
    }
  }

  package func openSession(
    request: Blocktree_V1_FilesystemServiceOpenSessionRequest, context: ServerContext
  ) async throws -> Blocktree_V1_FilesystemServiceOpenSessionResponse {
    let session: [UInt8] = try await self.openSession(for: context)
    return .with { $0.session = Data(session) }
  }

  package func cancelOperation(
    request: Blocktree_V1_CancelOperationRequest, context: ServerContext
  ) async throws -> Blocktree_V1_CancelOperationResponse {
    let wasApplied = try await self.performMultiCommitCall(context) { caller async throws(FilesystemError) in
      let principal = try OperationContext(caller: caller).writingPrincipal()
      guard let operation = try? OperationID(request.cancelled) else { throw .invalid(field: "cancelled") }
      return try await self.filesystem.results.cancel(operation, of: principal)
    }
    return .with { $0.wasApplied = wasApplied }
  }

  package func addCredential(
    request: Blocktree_V1_AddCredentialRequest, context: ServerContext
  ) async throws -> Blocktree_V1_AddCredentialResponse {
    if !request.rootSignature.isEmpty { return try await self.recoverOwner(request, context) }
    if request.renewsCaller {
      try await self.performMultiCommitCall(context) { _ async throws(FilesystemError) in
        guard let person = context.caller.credential, person.isPerson else { throw .permissionDenied }
        try await self.parts.credentials.own.storeRenewal(person)
      }
      return Blocktree_V1_AddCredentialResponse()
    }
    let admission = try await self.performMultiCommitCall(context) { caller async throws(FilesystemError) in
      try await self.parts.credentials.addCredential(
        Array(request.credential), OperationContext(caller, request),
        refusesFormerPath: request.refusesFormerPath, mustBeNew: request.mustBeNew)
    }
    return .with {
      $0.joinPackage = .with { join in
        join.rootCertificate = Data(self.bootstrapInfo.rootCertificate)
        join.credential = request.credential
        join.directory = admission.credentialDirectory.message
        join.generation = admission.generation.rawValue
        join.above = self.filesystem.ancestorClusters(of: admission.credentialDirectory).map { cluster in
          .with {
            $0.generation = cluster.generation.rawValue
            $0.path = cluster.path.description
            $0.fileID = cluster.fileID.message
          }
        }
        self.addStartingProcesses(to: &join)
        if let news = self.bootstrapInfo.news?(), news != Blocktree_V1_TrustNews() { join.news = news }
        if let readcap = admission.readcap {
          join.readcaps = [
            .with {
              $0.path = readcap.directory.description
              $0.fileID = readcap.fileID.message
              $0.readcap = readcap.readcap.message
            }
          ]
        }
      }
    }
  }

  private func recoverOwner(
    _ request: Blocktree_V1_AddCredentialRequest, _ context: ServerContext
  ) async throws -> Blocktree_V1_AddCredentialResponse {
    let recovery: OwnerRecovery = OwnerRecovery(credentials: self.parts.credentials)
    var response: Blocktree_V1_AddCredentialResponse = .init()
    try await self.performMultiCommitCall(context) { _ async throws(FilesystemError) in
      if request.credential.isEmpty {
        response.rootOwner = try await recovery.owner(signature: Array(request.rootSignature)).description
      } else {
        try await recovery.recover(
          Array(request.credential), signature: Array(request.rootSignature), mustBeNew: request.mustBeNew)
      }
    }
    self.addStartingProcesses(to: &response.joinPackage)
    return response
  }

  private func addStartingProcesses(to join: inout Blocktree_V1_JoinPackage) {
    join.startFrom = self.bootstrapInfo.startFrom().map { process in
      .with {
        $0.path = process.path.description
        $0.addresses = process.addresses
      }
    }
  }

  // MARK: Keys and tasks

  package func grant(
    request: Blocktree_V1_GrantRequest, context: ServerContext
  ) async throws -> Blocktree_V1_GrantResponse {
    let permission = request.permission
    guard permission <= 7 else { throw FilesystemError.invalid(field: "permission") }
    let info = try await self.performAccessChange(context) { caller async throws(FilesystemError) in
      try await self.applyOnce(OperationContext(caller, request), at: FileReference(TreePath(request: request.path))) {
        asked, file async throws(FilesystemError) in
        try await self.parts.grants.grantPermission(
          file.path, to: Self.accessEntrySubject(request.principal, isGroup: request.isGroup),
          Permission(rawValue: UInt8(permission)), withKey: request.withKey, asked)
      }
    }
    return .with { $0.info = info.message }
  }

  package func revoke(
    request: Blocktree_V1_RevokeRequest, context: ServerContext
  ) async throws -> Blocktree_V1_RevokeResponse {
    let (info, task) = try await self.performAccessChange(context) { caller async throws(FilesystemError) in
      try await self.followingMovedFile(OperationContext(caller, request), at: TreePath(request: request.path)) {
        asked, path async throws(FilesystemError) in
        try await self.parts.grants.revoke(
          path, from: Self.accessEntrySubject(request.principal, isGroup: request.isGroup), asked)
      }
    }
    return .with {
      $0.info = info.message
      if let task { $0.task = task.message }
    }
  }

  package func rekey(
    request: Blocktree_V1_RekeyRequest, context: ServerContext
  ) async throws -> Blocktree_V1_RekeyResponse {
    let (info, task) = try await self.performAccessChange(context) { caller async throws(FilesystemError) in
      try await self.followingMovedFile(OperationContext(caller, request), at: TreePath(request: request.path)) {
        asked, path async throws(FilesystemError) in
        try await self.parts.grants.rekey(path, asked)
      }
    }
    return .with {
      $0.info = info.message
      $0.task = task.message
    }
  }

  package func cutOff(
    request: Blocktree_V1_CutOffRequest, context: ServerContext
  ) async throws -> Blocktree_V1_CutOffResponse {
    // A forgotten value must not undo the isolation.
    guard request.hasIsCutOff else { throw FilesystemError.invalid(field: "is_cut_off") }
    let info = try await self.performAccessChange(context) { caller async throws(FilesystemError) in
      try await self.followingMovedFile(OperationContext(caller, request), at: TreePath(request: request.path)) {
        asked, path async throws(FilesystemError) in
        try await self.parts.grants.cutOff(path, request.isCutOff, asked)
      }
    }
    return .with { $0.info = info.message }
  }

  package func changeShare(
    request: Blocktree_V1_ChangeShareRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ChangeShareResponse {
    let outcome = try await self.performAccessChange(context) { caller async throws(FilesystemError) in
      try await self.followingMovedFile(OperationContext(caller, request), at: TreePath(request: request.path)) {
        asked, path async throws(FilesystemError) in
        try await self.parts.shares.change(path, ShareChange(request), asked)
      }
    }
    return .with {
      $0.info = outcome.info.message
      $0.keyHolders = outcome.keyHolders.map(\.description)
      if let former = outcome.former { $0.former = former.message }
    }
  }

  package func drain(
    request: Blocktree_V1_DrainRequest, context: ServerContext
  ) async throws -> Blocktree_V1_DrainResponse {
    let path = try TreePath(request: request.path)
    let task: TaskProgress = try await Retry.untilLeaderHasKeys { () async throws(FilesystemError) in
      request.cancel
        ? try await self.parts.drains.cancelDrain(path, for: self.caller(context))
        : try await self.parts.drains.beginDrain(path, for: self.caller(context))
    }
    return .with { $0.task = task.message }
  }

  package func listTasks(
    request: Blocktree_V1_ListTasksRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ListTasksResponse {
    let path = request.path.isEmpty ? TreePath.root : try TreePath(request: request.path)
    let tasks: [TaskProgress] = try await Retry.untilLeaderHasKeys { () async throws(FilesystemError) in
      try await RetryBudget.begin { () async throws(FilesystemError) in
        try await self.parts.tasks.tasks(at: path, for: self.caller(context))
      }
    }
    return .with { $0.tasks = tasks.map(\.message) }
  }

  private static func accessEntrySubject(
    _ path: String, isGroup: Bool
  ) throws(FilesystemError) -> AccessEntry.Subject {
    let path = try TreePath(request: path)
    return isGroup ? .group(path) : .principal(path)
  }

  // MARK: Streams

  package func read(
    request: Blocktree_V1_ReadRequest, response: RPCWriter<Blocktree_V1_ReadResponse>, context: ServerContext
  ) async throws {
    try await self.read(request, context) { try await response.write($0.message) }
  }

  func read(
    _ request: Blocktree_V1_ReadRequest, _ context: ServerContext,
    write: @Sendable (FastReadResponse) async throws -> Void
  ) async throws {
    let caller = try self.caller(context)
    if request.findsHoles {
      let response = try await self.performCall(request, context) { request, caller async throws(FilesystemError) in
        try await self.readInOneMessage(request, caller)
      }
      return try await write(.other(response))
    }
    var turns: ReadTurns?
    var (reader, bytes) = try await self.performCall(request, context) {
      request, caller async throws(FilesystemError) in
      try await self.beginReading(request, caller) { (reader) async throws(FilesystemError) in
        let count = min(request.byteCount(in: reader.info), UInt64(Self.readByteCount))
        turns = self.turns(toRead: request, of: reader.info, for: caller, context.abandonment)
        return try await Self.readChunk(of: reader, offset: request.offset, count: Int(count), turns)
      }
    }
    let start: Int64 = self.filesystem.now()
    try await write(.info(reader.info.message))
    let end = request.offset + request.byteCount(in: reader.info)
    func count(from offset: UInt64) -> Int { Int(min(end - offset, UInt64(Self.readByteCount))) }
    // Most files are small, and starting a task would take longer than sending their only piece.
    guard request.offset + UInt64(bytes.count) < end else { return try await self.send(bytes, write) }
    var permission: LongReadPermission = LongReadPermission(self, request, caller, checkedAt: start)
    var offset = request.offset
    while !bytes.isEmpty {
      offset += UInt64(bytes.count)
      guard offset < end else { return try await self.send(bytes, write) }
      // Read and decrypt the next piece while this one is being sent.
      let (present, start, wanted, turns) = (reader, offset, count(from: offset), turns)
      async let next = Self.readChunk(of: present, offset: start, count: wanted, turns)
      try await self.send(bytes, write)
      try await permission.checkIfDue(present)
      (reader, bytes) = try await next
    }
  }

  private func send(
    _ bytes: [UInt8], _ write: (FastReadResponse) async throws -> Void
  ) async throws {
    // The transport is fastest with messages of this size.
    for start in stride(from: 0, to: bytes.count, by: SectorLimits.messageByteCount) {
      let part = bytes[start..<min(start + SectorLimits.messageByteCount, bytes.count)]
      self.parts.noteSent(plain: part.count)
      try await write(.data(part))
    }
  }

  /// The most bytes to read from the store at once.
  private static let readByteCount = FileReads.readByteCountMax

  package func write(
    request: RPCAsyncSequence<Blocktree_V1_WriteRequest, any Error>, context: ServerContext
  ) async throws -> Blocktree_V1_WriteResponse {
    let paced: PacedUpload<Blocktree_V1_WriteRequest> = PacedUpload(request, context, self.parts.uploadStarts)
    defer { paced.end() }
    return try await self.finishingHere(context) {
      try await self.write(
        paced.messages, self.caller(context), isForLeader: self.isStreamForLeader,
        droppable: self.droppableChange(context)
      ) {
        _ = try await self.callerRecheckedByFollower(context)
      }
    }
  }

  /// - Parameter isForLeader: whether the caller follows `NOT_LEADER`.
  func write(
    _ request: RPCAsyncSequence<Blocktree_V1_WriteRequest, any Error>, _ caller: CallerIdentity,
    isForLeader: Bool = true, droppable: DroppableChange? = nil, checkCaller: () async throws -> Void = {}
  ) async throws -> Blocktree_V1_WriteResponse {
    var iterator = request.makeAsyncIterator()
    var messages = try await WriteMessages(first: iterator.next(), rest: iterator)
    let first = messages.first
    let header = first.header
    let path = try WriteTarget(header)
    let attributes = try AttributeChange(header, of: path)
    let mode = try header.requestedMode
    _ = try header.expectedFile
    let asked = try OperationContext(caller, header, content: nil, droppable: droppable)
    if header.writesWholeFile {
      let info: FileInfo = try await self.parts.uploads.write(
        &messages, asked, isForLeader: isForLeader, checkCaller: checkCaller)
      return .with { $0.info = info.message }
    }
    try await checkCaller()
    let former: OperationID? = try header.precedingOperation
    let info: FileInfo
    if header.writeMode == .enlarge {
      while let message = try await messages.next() {
        guard message.data.isEmpty else { throw FilesystemError.invalid(field: "data") }
      }
      info = try await self.enlarge(path, first, OperationContext(caller, header, content: messages.checksum))
    } else if case .openFile(let file) = path, let operation = asked.operation {
      info = try await self.openFiles.delayingDependentWrites(operation, to: file, for: caller) {
        // Renew the lease with each message: a slow write can outlast the lease, and the client's other messages wait
        // behind it.
        let data = try await Self.collectWriteData(&messages) { self.openFiles.renewLease(file, for: caller) }
        return try await self.writeAtomically(
          data[...], to: path, at: header.writeMode == .append ? nil : header.offset, setting: attributes,
          after: former, OperationContext(caller, header, content: messages.checksum))
      }
    } else if header.hasOperation {
      // An operation id stands for one atomic step.
      guard messages.hasEndMessage else { throw FilesystemError.invalidWrite(.operationOfSeveralSteps) }
      _ = try await messages.next()
      info = try await RetryBudget.begin { () async throws(FilesystemError) -> FileInfo in
        try await self.filesystem.role.confirmingReads { () async throws(FilesystemError) -> FileInfo in
          try await self.writeInOneMessage(first, caller, droppable)
        }
      }
    } else {
      info = try await self.writeInPlace(
        first, &messages, header: header, mode: mode, path: path, setting: attributes, caller, asked.droppable)
    }
    return .with { $0.info = info.message }
  }

  /// Receives the data for one atomic write.
  ///
  /// - Parameter heard: called after each message.
  private static func collectWriteData(_ messages: inout WriteMessages, heard: () -> Void) async throws -> [UInt8] {
    let limit: Int = FileWrites.openFileWriteByteCountMax
    let expected: Int = Int(messages.first.header.stepByteCount)
    guard expected <= limit else { throw FilesystemError.tooLarge("data", limit: limit, found: expected) }
    var data: [UInt8] = []
    data.reserveCapacity(expected)
    data += messages.first.data
    while let message = try await messages.next() {
      data += message.data
      guard data.count <= limit else { throw FilesystemError.tooLarge("data", limit: limit, found: data.count) }
      heard()
    }
    return data
  }

  /// Writes in atomic steps. Combines small messages, so that each does not need its own commit. An append
  /// to a path creates a missing file.
  ///
  /// - Parameter attributes: attributes to set in the last step.
  private func writeInPlace(
    _ first: Blocktree_V1_WriteRequest,
    _ messages: inout WriteMessages,
    header: Blocktree_V1_WriteHeader, mode: Mode, path: WriteTarget, setting attributes: AttributeChange?,
    _ caller: CallerIdentity, _ droppable: DroppableChange?
  ) async throws -> FileInfo {
    /// Nil for the end of the file.
    var offset = header.writeMode == .append ? nil : header.offset
    var buffer = Array(first.data)
    var info: FileInfo?
    var attributes = attributes
    while true {
      let message = try await messages.next()
      if let message { buffer += message.data }
      while buffer.count >= FileWrites.writeByteCountMax
        || message == nil && (!buffer.isEmpty || info == nil || attributes != nil)
      {
        try Task.checkCancellation()
        let step = buffer.prefix(FileWrites.writeByteCountMax)
        // The last step is known only when the stream has ended, so it may have no data.
        let isLast = message == nil && step.count == buffer.count
        var request = OperationContext(caller: caller)
        request.droppable = droppable
        let (setting, file) = (isLast ? attributes : nil, offset == nil ? nil : info?.fileID)
        info = try await RetryBudget.begin { () async throws(FilesystemError) -> FileInfo in
          try await self.filesystem.role.confirmingReads { () async throws(FilesystemError) -> FileInfo in
            if offset == nil, info == nil, case .path(let path) = path {
              return try await self.append(step, to: path, mode: mode, unix: header.requestedUnix, request)
            }
            // Another file may have taken the name since the first step. The rest would damage it.
            return try await self.writeAtomically(step, to: path, at: offset, setting: setting, in: file, request)
          }
        }
        if isLast { attributes = nil }
        offset? += UInt64(step.count)
        buffer.removeFirst(step.count)
      }
      if message == nil, let info { return info }
    }
  }
}
