// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf
private import Synchronization
internal import Transport

/// The kind of a lock on a range of a file. Locks exclude each other across all processes and clients, but do not stop
/// programs that do not lock.
public enum FileLockKind: Hashable, Sendable {
  /// Several clients can hold it. Requires permission to read.
  case shared
  /// Only one client can hold it. Requires permission to write.
  case exclusive
}

/// An existing lock that prevents another one.
public struct FoundFileLock: Hashable, Sendable {
  public let kind: FileLockKind
  /// Ends at `UInt64.max` if the lock covers everything up to the end of the file, even as the file grows.
  public let range: Range<UInt64>
  /// The path of the principal that holds the lock.
  public let owner: String
}

/// A file that a process holds open for this program. It stays usable after renames, and can be locked. See
/// ``Client/withOpenFile(_:writes:creating:owner:_:)``.
///
/// As in POSIX, permissions are checked when the file is opened. The program that created a file may read and write it
/// regardless of its mode. A removed file can be used until it is closed.
///
/// If this program crashes, or does not renew its lease for ten seconds for another reason, the process closes the file
/// and releases its locks. All operations then throw an error with the reason ``BlocktreeError/Reason/noSuchActor``.
public final class OpenFile: Sendable {
  private struct State {
    var connection: NodeConnection
    /// When the lease ends: until then this program can rely on the file and its locks.
    var leaseEnd: ContinuousClock.Instant
    /// Length of the lease when the file was opened.
    let lease: Duration
    /// When to renew the lease next; nil during a renewal.
    var nextRenewal: ContinuousClock.Instant?
    var hasLostLocks = false
    /// Identifies the locks of this open file for the cluster, so that another open file can take them over; empty if
    /// the process did not send it.
    var holder: Data
    /// Holders that tried to take over the locks after this file was lost, oldest first.
    var successorLockHolders: [Data] = []
    /// Proves to another process the rights that the file was opened with; empty if the process gave none.
    var accessProof: Data
    /// Tasks that wait for the loss of the file or its locks.
    var waiters: [UInt64: CheckedContinuation<Void, Never>] = [:]
    var lastWaiterID: UInt64 = 0
    var isOver = false
  }

  /// The path of its process, and numbers. The open file is an actor, so other programs can watch it by this address.
  public let address: String
  /// The file at the time of opening.
  public let info: FileInfo
  /// Whether opening created the file.
  public let wasMade: Bool
  /// Whether the process accepts a write before it has answered the previous one.
  private let acceptsPipelinedWrites: Bool
  /// The path of the process that holds the file open.
  let process: String
  private let client: Client
  /// The cluster of that process. It remembers operation ids, and so which changes were made.
  private let cluster: ClusterCaller
  private let state: Mutex<State>

  /// The maximum number of bytes that one call reads or writes.
  public static let pieceByteCountMax = 1 << 20
  /// The longest wait for a lock in one call.
  private static let lockWaitPerCallMax = Duration.seconds(5)
  private static let maintenanceTimeout = Duration.seconds(3)
  /// How many operation ids a change may use one after the other, as long as it was certainly not made.
  private static let idsPerChangeMax = 4
  /// How long a call is retried. Shorter if the client can open the file at another process.
  private var retryTimeout: Duration { self.client.reopensFiles ? .seconds(1) : .seconds(5) }
  /// How long a call is retried if the process is busy and the call has no time limit.
  private static let busyRetryTimeout = Duration.seconds(30)
  /// Pause between retries.
  private static let retryPause = Duration.milliseconds(50)
  /// The maximum number of holders remembered for taking over locks.
  private static let lockSuccessorsMax = 8
  /// The part of a lease that this program relies on. The clock of the process may run slightly faster.
  private static let clockDriftFactor = 0.98

  init(
    _ response: Blocktree_V1_OpenFileResponse, askedAt moment: ContinuousClock.Instant, over connection: NodeConnection,
    of cluster: ClusterCaller, _ client: Client
  ) throws(BlocktreeError) {
    let lease = Self.safeLease(response.leaseMs)
    self.address = response.openFile
    self.process = (try? ActorAddressParser.process(of: response.openFile)) ?? ""
    self.info = try FileInfo(response.info)
    self.wasMade = response.wasMade
    self.acceptsPipelinedWrites = response.ordersWrites
    self.client = client
    self.cluster = cluster
    self.state = Mutex(
      State(
        connection: connection, leaseEnd: moment + lease, lease: lease, nextRenewal: moment + lease / 3,
        holder: response.holder, accessProof: response.proof))
  }

  private static func safeLease(_ milliseconds: UInt32) -> Duration {
    .milliseconds(Int64(milliseconds)) * self.clockDriftFactor
  }

  // MARK: Calls

  /// Calls the process that holds the file open, and retries for a while: no other process can answer.
  ///
  /// - Parameters:
  ///   - isRepeatable: whether to retry even if the call may have been carried out.
  ///   - isChange: whether the error must tell that an earlier attempt may have been carried out.
  private func call<Answer>(
    isRepeatable: Bool = true, isChange: Bool = false, timeout: Duration? = nil,
    _ body: (NodeConnection, CallOptions) async throws -> Answer
  ) async throws -> Answer {
    /// The error of an earlier attempt that may have been carried out.
    var doubt: BlocktreeError?
    var options = CallOptions.defaults
    options.timeout = timeout ?? self.client.timeout
    // A busy process still has the file, so do not give up early to open the file elsewhere.
    let busyDeadline = ContinuousClock.now + (options.timeout ?? Self.busyRetryTimeout)
    var deadline = min(ContinuousClock.now + self.retryTimeout, self.state.withLock { $0.leaseEnd })
    var wasExtended = false
    while true {
      var wasSent = false
      let attempt = AwakeTimeout()
      do {
        var connection = self.state.withLock { $0.connection }
        if !connection.isUsable {
          connection = try await self.reconnect()
          self.state.withLock { $0.connection = connection }
        }
        wasSent = true
        let wait = AwaitedTransferProgress.beginWaitingIfMeasured(connection)
        defer { wait?.end() }
        // Count the call, so that the client notices when the process stops answering: another one can open the file.
        return try await self.cluster.pendingCalls.counting { try await body(connection, options) }
      } catch {
        try Task.checkCancellation()
        let failure = attempt.adjustedForSuspension(try BlocktreeError(thrown: error))
        // Sessions and large calls have their own connections. If only that connection broke, the process still has the
        // file: retry, however long the failed call took.
        let (isThere, end) = self.state.withLock { ($0.connection.isUsable, $0.leaseEnd) }
        if wasSent, isThere, !wasExtended, failure.code == .unavailable, failure.reason == nil {
          (deadline, wasExtended) = (min(.now + self.retryTimeout, end), true)
        }
        guard failure.isTransient, isRepeatable || !wasSent || failure.hadNoEffect,
          .now + Self.retryPause < (failure.reason == .busy ? busyDeadline : deadline)
        else { throw failure.concernsOnlyLastAttempt ? doubt ?? failure : failure }
        if isChange, wasSent, !failure.hadNoEffect { doubt = failure }
        try await Task.sleep(for: failure.retryDelay ?? Self.retryPause)
      }
    }
  }

  /// Connects to the process again. Gives up soon if the client can open the file at another process, because the
  /// machine of this one may be off. Then none of its addresses answers.
  private func reconnect() async throws -> NodeConnection {
    guard self.client.reopensFiles else { return try await self.client.processConnection(to: self.process) }
    return try await withThrowingTaskGroup(of: NodeConnection?.self) { group in
      group.addTask { try await self.client.processConnection(to: self.process) }
      group.addTask {
        try await Task.sleep(for: self.retryTimeout)
        return nil
      }
      defer { group.cancelAll() }
      if let connection = try await group.next() ?? nil { return connection }
      throw BlocktreeError(
        code: .unavailable, reason: .peerUnreachable, message: "cannot reach \(self.process): no answer in time",
        metadata: ["path": self.process], retry: .elsewhere)
    }
  }

  /// Makes a call that changes the file. The change is made once, even if the call is retried.
  ///
  /// - Parameters:
  ///   - isLarge: whether the call carries much data.
  ///   - body: is given the operation id of the change.
  private func callWithOperationID<Answer>(
    for change: OpenFileChange, isLarge: Bool,
    _ body: (Blocktree_V1_OperationId?, NodeConnection, CallOptions) async throws -> Answer
  ) async throws -> Answer {
    // A change with an id was sent before. Only the same id can tell whether it was made.
    if let id = change.id { return try await self.call(isChange: true) { try await body(id, $0, $1) } }
    for numbersLeft in (0..<Self.idsPerChangeMax).reversed() {
      var clusterCallState = ClusterCallState(isMutation: true)
      var callCount = 0
      do {
        return try await self.cluster.withOperationID(
          timeout: self.client.timeout, &clusterCallState, for: isLarge ? .largeChange : .openFile
        ) { id, clusterCallState, wasRepeated in
          change.id = id
          defer { (wasRepeated, clusterCallState.mayHaveTakenEffect) = (callCount > 1, callCount > 1) }
          return try await self.call(isRepeatable: id != nil, isChange: true) { connection, options in
            callCount += 1
            return try await body(id, connection, options)
          }
        }
      } catch let error as BlocktreeError {
        // Nothing was done if the process only refused the id.
        let isUndone = clusterCallState.canRetryWithNewID
        // Nothing was done here, either. The caller retries after the previous write. That may take long: use a new id.
        if error.reason == .outOfOrder, callCount == 1 { change.id = nil }
        guard isUndone, numbersLeft > 0 else { throw error }
        change.id = nil
      }
    }
    throw BlocktreeError.closed
  }

  /// Makes a call that changes nothing, or that can safely be repeated.
  private func ask(
    _ message: some OpenFileMessage, timeout: Duration? = nil, usesSeparateCall: Bool = false
  ) async throws -> FileMessage.Outcome {
    try await self.call(timeout: timeout) { connection, options in
      try await self.streams.perform(message, over: connection, options, usesSeparateCall: usesSeparateCall)
    }
  }

  /// Makes a call that changes the file.
  ///
  /// - Parameter numbered: creates the message with the operation id of the change.
  private func ask(
    for change: OpenFileChange, _ numbered: (Blocktree_V1_OperationId?) -> some OpenFileMessage
  ) async throws -> FileInfo {
    let isLarge = SharedFileOperationStreams.isLarge(numbered(nil).transferByteCount)
    let outcome = try await self.callWithOperationID(for: change, isLarge: isLarge) { id, connection, options in
      let message = numbered(id)
      guard isLarge else {
        return try await self.streams.perform(message, over: connection, options)
      }
      return try await self.performLargeCall(.sending, over: connection, options) {
        try await message.send(over: $0, $1)
      }
    }
    return try Self.info(outcome)
  }

  /// Makes a call with much data. Mounts make many of these at once, and small calls must not wait for them.
  private func performLargeCall<Answer: Sendable>(
    _ direction: LargeCallScheduler.Direction, over connection: NodeConnection, _ options: CallOptions,
    _ call: @escaping @Sendable (NodeConnection, CallOptions) async throws -> Answer
  ) async throws -> Answer {
    try await self.client.core.shared.largeCalls.perform(
      direction, over: connection, usesCompanion: self.client.reopensFiles, options, call)
  }

  private var streams: SharedFileOperationStreams { self.client.core.shared.fileOperationStreams }

  private static func info(_ outcome: FileMessage.Outcome) throws(BlocktreeError) -> FileInfo {
    guard case .info(let info) = outcome else { throw .malformedAnswer("result") }
    return try FileInfo(info)
  }

  /// The current description of the file.
  public func stat() async throws -> FileInfo {
    try Self.info(try await self.ask(Blocktree_V1_StatRequest.with { $0.openFile = self.address }))
  }

  /// Reads a range of the newest version: at most ``pieceByteCountMax`` bytes, and nothing beyond the end.
  public func read(at offset: UInt64 = 0, count: Int) async throws -> [UInt8] {
    count > 0 ? try await self.readBytes(at: offset, count: count).bytes : []
  }

  /// Reads a range of the newest version, together with the description of that version.
  ///
  /// - Parameter count: 1 to ``pieceByteCountMax``.
  public func readBytes(at offset: UInt64 = 0, count: Int) async throws -> FileBytes {
    try await self.readRecentVersion(at: offset, count: count, since: nil)
  }

  /// Reads a range of the newest version, or of a recent one.
  ///
  /// - Parameter version: the oldest acceptable version, which is faster to read; nil for the newest.
  package func readRecentVersion(at offset: UInt64, count: Int, since version: UInt64?) async throws -> FileBytes {
    guard count > 0 else { throw BlocktreeError.invalid("One read takes 1 byte to 1 MiB.", field: "length") }
    let request = Blocktree_V1_ReadRequest.with {
      $0.openFile = self.address
      $0.offset = offset
      $0.length = UInt64(min(count, Self.pieceByteCountMax))
      $0.knownVersion = version ?? 0
    }
    if SharedFileOperationStreams.isLarge(request.transferByteCount) { return try await self.readLarge(request) }
    guard case .read(let read) = try await self.ask(request) else { throw BlocktreeError.malformedAnswer("result") }
    guard read.hasInfo else { throw BlocktreeError.malformedAnswer("info") }
    return FileBytes(info: try FileInfo(read.info), bytes: Array(read.data))
  }

  /// Finds out whether an offset is in data or in a hole, and where that ends.
  package func dataOrHole(at offset: UInt64) async throws -> FileExtent {
    let request = Blocktree_V1_ReadRequest.with {
      $0.openFile = self.address
      $0.offset = offset
      // Processes of earlier releases ignore `findsHoles` and read data: ask for little.
      $0.length = 1
      $0.findsHoles = true
    }
    guard case .read(let response) = try await self.ask(request) else { throw BlocktreeError.malformedAnswer("result") }
    return try FileExtent(response, at: offset)
  }

  /// Reads with a separate call, which sends the data in several messages of an efficient size.
  private func readLarge(_ request: Blocktree_V1_ReadRequest) async throws -> FileBytes {
    try await self.call { connection, options in
      try await self.performLargeCall(.receiving, over: connection, options) { connection, options in
        try await connection.filesystem.read(request, options: options) { response in
          var info: FileInfo?
          var bytes: [UInt8] = []
          bytes.reserveCapacity(Int(request.length))
          for try await message in response.messages {
            if message.hasInfo { info = try FileInfo(message.info) }
            bytes += message.data
          }
          guard let info else { throw BlocktreeError.malformedAnswer("info") }
          return FileBytes(info: info, bytes: bytes)
        }
      }
    }
  }

  /// Writes bytes in one atomic step, which is durable when this returns.
  ///
  /// If this throws with the code `unavailable` or `deadlineExceeded`, the bytes may have been written nevertheless.
  ///
  /// - Parameters:
  ///   - bytes: at most ``pieceByteCountMax``.
  ///   - offset: nil for the end of the file.
  /// - Throws: with the reason ``BlocktreeError/Reason/fenced`` if the file's locks were lost. Nothing was written.
  @discardableResult
  public func write(_ bytes: [UInt8], at offset: UInt64?) async throws -> FileInfo {
    try await self.write(bytes, at: offset, as: OpenFileChange())
  }

  /// The maximum number of bytes that the process writes in one step at an offset.
  package var atomicWriteByteCountMax: Int { self.acceptsPipelinedWrites ? 2 << 20 : Self.pieceByteCountMax }

  /// Writes bytes for a change that can be sent again, also through another open file.
  ///
  /// - Parameters:
  ///   - attributes: set in the same step. If they are refused, nothing is written. Processes of earlier releases set
  ///     them in a second step, which can be refused alone.
  ///   - former: the write that must come directly before this one, and may still be running; nil for none.
  /// - Throws: with the reason ``BlocktreeError/Reason/outOfOrder`` if `former` was not the last change made through
  ///   this open file, or if that is unknown. Then nothing was written, unless an earlier attempt succeeded.
  package func write(
    _ bytes: [UInt8], at offset: UInt64?, setting attributes: WrittenAttributes = WrittenAttributes(),
    as change: OpenFileChange, after former: OpenFileChange? = nil
  ) async throws -> FileInfo {
    var request = Blocktree_V1_WriteRequest()
    if let former {
      guard self.acceptsPipelinedWrites, let id = former.id else { throw BlocktreeError.previousWriteUnknown }
      if !InjectedClientFault.forgetFormerWrites.isEnabled { request.header.follows = id }
    }
    request.header.openFile = self.address
    request.header.writeMode = offset == nil ? .append : .atOffset
    request.header.offset = offset ?? 0
    if !attributes.isEmpty { request.header.attributes = attributes.message }
    request.data = Data(bytes)
    let info = try await self.ask(for: change) { id in
      if let id { request.header.operation = id }
      return OpenFileWrite(request: request, isSentInParts: self.acceptsPipelinedWrites && id != nil)
    }
    // A process that orders writes has also set the attributes. If this was a retry, `info` describes the current
    // version of the file, and another client may have changed these attributes since.
    if self.acceptsPipelinedWrites { return info }
    return try await self.setMissingAttributes(attributes, info)
  }

  /// Sets the size of the file. Added bytes read as zeros.
  @discardableResult
  public func truncate(to size: UInt64) async throws -> FileInfo {
    try await self.truncate(to: size, as: OpenFileChange())
  }

  /// Sets the size of the file, for a change that can be sent again.
  package func truncate(to size: UInt64, as change: OpenFileChange) async throws -> FileInfo {
    var request = Blocktree_V1_TruncateRequest()
    request.openFile = self.address
    request.size = size
    let configuration = self.client.core.configuration
    if configuration.keepsReplacedFiles { request.applyTrashRuleToReplaced() }
    request.applyTrashRule(minimumAge: configuration.minimumAgeForTrash)
    return try await self.ask(for: change) { id in
      if let id { request.operation = id }
      return request
    }
  }

  /// Adds zeros until the file has this size. A longer file stays as it is.
  ///
  /// - Throws: with the reason `invalidRequest` if the process is of an earlier release, which cannot do this.
  package func enlarge(to size: UInt64, as change: OpenFileChange) async throws -> FileInfo {
    var request = Blocktree_V1_WriteRequest()
    request.header.openFile = self.address
    request.header.writeMode = .enlarge
    request.header.offset = size
    return try await self.ask(for: change) { id in
      if let id { request.header.operation = id }
      return OpenFileWrite(request: request, isSentInParts: false)
    }
  }

  /// Sets mode, owner, group, access list or times. The permission for this is checked now, not at opening.
  @discardableResult
  public func setAttributes(_ changes: AttributeChanges) async throws -> FileInfo {
    try await self.setAttributes(changes, as: OpenFileChange())
  }

  /// Sets attributes, for a change that can be sent again.
  package func setAttributes(_ changes: AttributeChanges, as change: OpenFileChange) async throws -> FileInfo {
    var request = Blocktree_V1_SetAttributesRequest()
    changes.apply(to: &request)
    request.openFile = self.address
    return try await self.ask(for: change) { id in
      if let id { request.operation = id }
      return request
    }
  }

  /// The extended attributes of the file, by name.
  public func extendedAttributes() async throws -> [String: [UInt8]] {
    let request = Blocktree_V1_ReadExtendedAttributesRequest.with { $0.openFile = self.address }
    guard case .extendedAttributes(let response) = try await self.ask(request) else {
      throw BlocktreeError.malformedAnswer("result")
    }
    return Dictionary(response.attributes.map { ($0.name, Array($0.value)) }) { first, _ in first }
  }

  /// Changes an extended attribute of the file; see ``FileOperations/changeExtendedAttribute(_:of:_:followsLink:)``.
  @discardableResult
  public func changeExtendedAttribute(_ name: String, _ change: ExtendedAttributeChange) async throws -> FileInfo {
    try await self.changeExtendedAttribute(name, change, as: OpenFileChange())
  }

  /// Changes an extended attribute, for a change that can be sent again.
  package func changeExtendedAttribute(
    _ name: String, _ attribute: ExtendedAttributeChange, as change: OpenFileChange
  ) async throws -> FileInfo {
    try await self.ask(for: change) { id in
      Blocktree_V1_ChangeExtendedAttributeRequest.with {
        $0.openFile = self.address
        attribute.apply(to: &$0, name)
        if let id { $0.operation = id }
      }
    }
  }

  // MARK: Locks

  /// Locks a range of the file, and replaces the locks that this open file had there.
  ///
  /// - Parameters:
  ///   - range: nil for the whole file, even as it grows.
  ///   - patience: how long to wait for conflicting locks; nil for no limit.
  /// - Returns: the fencing token, which is larger than that of every earlier lock. Other systems that are changed
  ///   under the lock can refuse requests with a smaller token than they have seen.
  /// - Throws: with the reason ``BlocktreeError/Reason/locked`` if another client has a conflicting lock; metadata:
  ///   `owner`. After any other error, or if the task was cancelled, the file may have the lock: unlock it.
  public func lock(
    _ kind: FileLockKind, _ range: Range<UInt64>? = nil, patience: Duration? = .zero
  ) async throws -> UInt64 {
    let deadline = patience.map { ContinuousClock.now + $0 }
    while true {
      let left = deadline.map { $0 - .now }
      do {
        return try await self.setLock(
          kind == .shared ? .shared : .exclusive, range,
          wait: max(.zero, min(left ?? Self.lockWaitPerCallMax, Self.lockWaitPerCallMax))
        ).token
      } catch let error as BlocktreeError where error.reason == .locked {
        // Ask again at once: this keeps the client's place in the queue for the lock.
        if let deadline, deadline <= .now { throw error }
      }
    }
  }

  /// Takes over the locks of a file that was open at a lost process, and locks a range. Call this for each range that
  /// was locked, before this open file has locks of its own.
  ///
  /// - Parameter range: nil for the whole file, even as it grows.
  /// - Returns: the fencing token.
  /// - Throws: with the reason ``BlocktreeError/Reason/fenced`` if the lost file had no locks, if another client could
  ///   have had one of them since, or if that is unknown.
  @discardableResult
  package func takeOverLock(
    _ kind: FileLockKind, _ range: Range<UInt64>? = nil, after former: OpenFile
  ) async throws -> UInt64 {
    let own = self.state.withLock { $0.holder }
    // Another open file may have taken the locks over, and been lost before it got the answer.
    let holders = former.state.withLock { state in
      let holders = [state.holder] + state.successorLockHolders
      if !own.isEmpty, !state.successorLockHolders.contains(own) {
        state.successorLockHolders = state.successorLockHolders.suffix(Self.lockSuccessorsMax - 1) + [own]
      }
      return holders
    }
    for holder in holders.reversed() where !holder.isEmpty && holder != own {
      do {
        let response = try await self.setLock(
          kind == .shared ? .shared : .exclusive, range, wait: .zero, after: holder)
        // A process of an earlier release ignores the former holder, and has granted a new lock.
        guard !response.holder.isEmpty else { throw Self.lockLost }
        return response.token
      } catch let error as BlocktreeError where error.reason == .fenced || error.reason == .invalidRequest {
        // Try an earlier holder, because this one has none of the locks.
      }
    }
    throw Self.lockLost
  }

  /// The range for flock(2) locks. It conflicts with a lock on the whole file, but not with locks on byte ranges.
  public static let wholeFile: Range<UInt64> = 1 << 63..<1 << 63 + 1

  /// Finds a lock that prevents this one now; nil if there is none. Does not lock anything.
  public func lock(against kind: FileLockKind, _ range: Range<UInt64>? = nil) async throws -> FoundFileLock? {
    let request = try Blocktree_V1_FindFileLockRequest.with {
      $0.openFile = self.address
      $0.kind = kind == .shared ? .shared : .exclusive
      ($0.offset, $0.length) = try Self.bounds(of: range)
    }
    guard case .foundLock(let response) = try await self.ask(request) else {
      throw BlocktreeError.malformedAnswer("result")
    }
    guard response.hasLock else { return nil }
    let lock = response.lock
    let (end, overflows) = lock.offset.addingReportingOverflow(lock.length)
    guard !overflows, lock.offset < .max, lock.kind == .shared || lock.kind == .exclusive else {
      throw BlocktreeError.malformedAnswer("lock")
    }
    return FoundFileLock(
      kind: lock.kind == .shared ? .shared : .exclusive, range: lock.offset..<(lock.length == 0 ? .max : end),
      owner: lock.owner)
  }

  private static func bounds(of range: Range<UInt64>?) throws(BlocktreeError) -> (offset: UInt64, length: UInt64) {
    guard let range else { return (0, 0) }
    guard !range.isEmpty else {
      throw BlocktreeError(code: .invalidArgument, reason: .invalidRequest, message: "the range is empty")
    }
    return (range.lowerBound, range.upperBound == .max ? 0 : range.upperBound - range.lowerBound)
  }

  /// Unlocks a range of the file, or the whole file.
  ///
  /// - Returns: whether locks in the range had already been lost.
  @discardableResult
  public func unlock(_ range: Range<UInt64>? = nil) async throws -> Bool {
    try await self.setLock(.none, range, wait: .zero).wereLost
  }

  private func setLock(
    _ kind: Blocktree_V1_LockKind, _ range: Range<UInt64>?, wait: Duration, after former: Data = Data()
  ) async throws -> Blocktree_V1_LockFileResponse {
    let bounds = try Self.bounds(of: range)
    let asked = ContinuousClock.now
    let request = Blocktree_V1_LockFileRequest.with {
      $0.openFile = self.address
      $0.kind = kind
      ($0.offset, $0.length) = bounds
      $0.waitMs = wait > .zero ? Client.milliseconds(wait) : 0
      $0.formerHolder = former
      $0.outlivesProcess = self.client.reopensFiles
    }
    // A call that waits would block a place in the shared stream, so send it separately.
    let outcome = try await self.ask(
      request, timeout: wait + (self.client.timeout ?? .seconds(30)), usesSeparateCall: request.waitMs > 0)
    guard case .locked(let response) = outcome else { throw BlocktreeError.malformedAnswer("result") }
    self.state.withLock { state in
      // A new lock is granted only after all lost locks were released.
      if kind != .none { state.hasLostLocks = false }
      state.holder = response.holder
      state.leaseEnd = max(state.leaseEnd, asked + Self.safeLease(response.leaseMs))
    }
    return response
  }

  /// Runs `body` under a lock, and releases the lock afterwards. Cancels `body` if the lock is lost because the process
  /// or this program was disconnected for too long.
  ///
  /// - Parameters: see ``lock(_:_:patience:)``; `body` is given the fencing token.
  /// - Throws: with the reason ``BlocktreeError/Reason/fenced`` if the lock was lost before `body` returned.
  public func withLock<Result: Sendable>(
    _ kind: FileLockKind, _ range: Range<UInt64>? = nil, patience: Duration? = nil,
    _ body: @escaping @Sendable (UInt64) async throws -> Result
  ) async throws -> Result {
    let token: UInt64
    do { token = try await self.lock(kind, range, patience: patience) } catch {
      // If another client has a conflicting lock, nothing was locked. Otherwise the file may have the lock.
      if (error as? BlocktreeError)?.reason != .locked { await self.release(range) }
      throw error
    }
    do {
      let result = try await withThrowingTaskGroup(of: Result?.self) { group in
        group.addTask { try await body(token) }
        group.addTask {
          await self.waitForLoss()
          return nil
        }
        defer { group.cancelAll() }
        let result = try await group.next() ?? nil
        try Task.checkCancellation()
        guard let result else { throw Self.lockLost }
        return result
      }
      guard try await !self.unlock(range) else { throw Self.lockLost }
      return result
    } catch {
      await self.release(range)
      throw error
    }
  }

  /// Unlocks a range even if the task is cancelled, because other clients may be waiting for it.
  private func release(_ range: Range<UInt64>?) async {
    await Task { await Self.withMaintenanceTimeout { _ = try? await self.unlock(range) } }.value
  }

  static var lockLost: BlocktreeError {
    BlocktreeError(code: .failedPrecondition, reason: .fenced, message: "the lock was lost")
  }

  /// Waits for `body`, but at most for ``maintenanceTimeout``.
  private static func withMaintenanceTimeout(_ body: @escaping @Sendable () async -> Void) async {
    await withTaskGroup(of: Void.self) { group in
      group.addTask { await body() }
      group.addTask { try? await Task.sleep(for: self.maintenanceTimeout) }
      await group.next()
      group.cancelAll()
    }
  }

  /// Returns when the locks are lost, the file is lost or closed, or the task is cancelled.
  private func waitForLoss() async {
    let number = self.state.withLock { state in
      state.lastWaiterID += 1
      return state.lastWaiterID
    }
    await withTaskCancellationHandler {
      await withCheckedContinuation { continuation in
        let isOver = self.state.withLock { state in
          if state.isOver || state.hasLostLocks || Task.isCancelled { return true }
          state.waiters[number] = continuation
          return false
        }
        if isOver { continuation.resume() }
      }
    } onCancel: {
      self.state.withLock { $0.waiters.removeValue(forKey: number) }?.resume()
    }
  }

  // MARK: Staying open

  /// Whether the file was lost or closed.
  package var isOver: Bool { self.state.withLock { $0.isOver } }

  /// Whether the lease has ended, so that this program can no longer rely on the file.
  func isLeaseExpired(_ now: ContinuousClock.Instant) -> Bool { self.state.withLock { $0.leaseEnd <= now } }

  /// The time of the next renewal, or the end of the lease if that is earlier.
  var nextLeaseCheck: ContinuousClock.Instant {
    self.state.withLock { state in
      guard let ask = state.nextRenewal, !state.isOver else { return state.leaseEnd }
      return min(ask, state.leaseEnd)
    }
  }

  /// Whether the lease must be renewed now.
  func isRenewalDue(_ now: ContinuousClock.Instant) -> Bool {
    self.state.withLock { state in !state.isOver && state.nextRenewal.map { $0 <= now } ?? false }
  }

  /// Whether to include this file in a renewal that is sent now. If so, call ``endRenewal(_:askedAt:)`` afterwards.
  func beginRenewal(_ now: ContinuousClock.Instant) -> Bool {
    self.state.withLock { state in
      guard !state.isOver, let ask = state.nextRenewal, ask <= now || state.leaseEnd - now < state.lease * 0.8 else {
        return false
      }
      state.nextRenewal = nil
      return true
    }
  }

  /// Renews the leases of files that are open at the same process. Returns nothing if there is no answer in time.
  func requestRenewalResults(_ addresses: [String]) async -> [Blocktree_V1_KeptFile] {
    let request = Blocktree_V1_KeepFilesRequest.with { $0.openFiles = addresses }
    guard case .kept(let response)? = try? await self.ask(request, timeout: Self.maintenanceTimeout) else { return [] }
    return response.files
  }

  /// Handles the answer to a renewal; nil if there was none.
  func endRenewal(_ receivedAnswer: Blocktree_V1_KeptFile?, askedAt moment: ContinuousClock.Instant) {
    self.state.withLock { state in
      if let receivedAnswer, receivedAnswer.leaseMs > 0 {
        state.leaseEnd = max(state.leaseEnd, moment + Self.safeLease(receivedAnswer.leaseMs))
      }
      if let receivedAnswer, !receivedAnswer.proof.isEmpty { state.accessProof = receivedAnswer.proof }
      // Renew after a third of the remaining lease. After a failure less remains, so the next attempt comes sooner.
      let now = ContinuousClock.now
      state.nextRenewal = now + max((state.leaseEnd - now) / 3, .milliseconds(100))
    }
    guard let receivedAnswer else { return }
    if receivedAnswer.leaseMs == 0 {
      self.markLost(all: true)
    } else if receivedAnswer.hasLostLocks_p {
      self.markLost(all: false)
    }
  }

  /// Renews the lease now, to learn whether the process still has the file.
  ///
  /// - Returns: whether the file has all its locks.
  /// - Throws: with the reason ``BlocktreeError/Reason/noSuchActor`` if the file is no longer open.
  func confirmLocks(within timeout: Duration) async throws -> Bool {
    let asked = ContinuousClock.now
    let request = Blocktree_V1_KeepFilesRequest.with { $0.openFiles = [self.address] }
    guard case .kept(let response) = try await self.ask(request, timeout: timeout), let kept = response.files.first
    else { throw BlocktreeError.malformedAnswer("result") }
    self.endRenewal(kept, askedAt: asked)
    guard kept.leaseMs > 0 else {
      throw BlocktreeError(code: .notFound, reason: .noSuchActor, message: "the file is not open any more")
    }
    return !kept.hasLostLocks_p
  }

  /// Proves to another process the rights that the file was opened with; empty if the process gave none.
  var accessProof: Data { self.state.withLock { $0.accessProof } }

  /// When the lease ends. Until then this program can rely on the file and its locks.
  var leaseEnd: ContinuousClock.Instant { self.state.withLock { $0.leaseEnd } }

  /// Marks the locks, or the whole file, as lost, and wakes the tasks that wait for that.
  func markLost(all: Bool) {
    let waiters = self.state.withLock { state in
      state.hasLostLocks = true
      if all { state.isOver = true }
      defer { state.waiters = [:] }
      return Array(state.waiters.values)
    }
    for waiter in waiters { waiter.resume() }
  }

  /// Closes the file. If the process cannot be reached, it closes the file itself when the lease ends.
  package func close() async {
    self.client.core.shared.leaseRenewer.remove(self)
    let request = Blocktree_V1_CloseFilesRequest.with { $0.openFiles = [self.address] }
    if await !self.closeOverOpenConnection(request) {
      await Self.withMaintenanceTimeout { _ = try? await self.ask(request, timeout: Self.maintenanceTimeout) }
    }
    self.markLost(all: true)
  }

  /// Tries to close the file over the existing connection. This nearly always works, and needs no timer.
  ///
  /// - Returns: false if another attempt could succeed.
  private func closeOverOpenConnection(_ request: Blocktree_V1_CloseFilesRequest) async -> Bool {
    let connection = self.state.withLock { $0.connection }
    guard connection.isUsable else { return false }
    var options = CallOptions.defaults
    options.timeout = Self.maintenanceTimeout
    do {
      _ = try await self.cluster.pendingCalls.counting {
        try await self.streams.perform(request, over: connection, options)
      }
      return true
    } catch {
      return (try? BlocktreeError(thrown: error))?.isTransient != true
    }
  }
}

/// The address of an actor: `/site-b/nas1@5f1c0e9b22d1a7c4.42`.
enum ActorAddressParser {
  /// The path of its process.
  static func process(of address: String) throws(BlocktreeError) -> String {
    // Use the last `@`: the path can contain others.
    guard let at = address.lastIndex(of: "@"), at > address.startIndex else {
      throw BlocktreeError(
        code: .invalidArgument, reason: .invalidRequest, message: "\(address) is not the address of an actor",
        metadata: ["field": "actor"])
    }
    return String(address[..<at])
  }
}

extension BlocktreeError {
  fileprivate static var previousWriteUnknown: BlocktreeError {
    BlocktreeError(
      code: .failedPrecondition, reason: .outOfOrder,
      message: "The result of the write before this one is not known yet.")
  }

  /// Whether this error tells only that the last attempt did not change the open file. The process has not checked the
  /// operation id, so an earlier attempt may have succeeded.
  fileprivate var concernsOnlyLastAttempt: Bool {
    self.hadNoEffect || self.reason == .noSuchActor || self.reason == .fenced
  }
}

extension BlocktreeError.Reason {
  /// The file has no extended attribute of that name.
  public static let noSuchAttribute = BlocktreeError.Reason(rawValue: "NO_SUCH_ATTRIBUTE")
  /// The actor at this address has ended, or its process has restarted. An open file is an actor, too.
  public static let noSuchActor = BlocktreeError.Reason(rawValue: "NO_SUCH_ACTOR")
  /// Another client has a conflicting lock. Metadata: `owner`, the path of the principal.
  public static let locked = BlocktreeError.Reason(rawValue: "LOCKED")
  /// The required lock was lost. Nothing was done.
  public static let fenced = BlocktreeError.Reason(rawValue: "FENCED")
  /// The write that must come directly before this one was not the last change. Nothing was written.
  package static let outOfOrder = BlocktreeError.Reason(rawValue: "OUT_OF_ORDER")
}
