// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import Support
internal import SwiftProtobuf
internal import Transport

/// A file that a process holds open for this program. It stays usable after renames, and can be locked. See
/// ``Client/withOpenFile(_:writes:creating:owner:_:)``.
///
/// As in POSIX, permissions are checked when the file is opened. The program that created a file may read and write it
/// regardless of its mode. A removed file can be used until it is closed.
///
/// If this program crashes, or does not renew its lease for ten seconds for another reason, the process closes the file
/// and releases its locks. All operations then throw an error with the reason ``BlocktreeError/Reason/noSuchActor``.
public final class OpenFile: Sendable {
  struct State: StateWithWaiters {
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
  /// The ids that the process has reserved for prepared files, if the opening asked for that.
  package let reservedIDs: [FileID]
  /// The path of the process that holds the file open.
  let process: String
  let client: Client
  /// The cluster of that process. It remembers operation ids, and so which changes were made.
  let cluster: ClusterCaller
  let state: Mutex<State>

  /// The maximum number of bytes that one call reads or writes.
  public static let pieceByteCountMax = 1 << 20
  static let maintenanceTimeout = Duration.seconds(3)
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
    self.reservedIDs = response.reservedIDs
    self.client = client
    self.cluster = cluster
    self.state = Mutex(
      State(
        connection: connection, leaseEnd: moment + lease, lease: lease, nextRenewal: moment + lease / 3,
        holder: response.holder, accessProof: response.proof))
  }

  static func safeLease(_ milliseconds: UInt32) -> Duration {
    .milliseconds(Int64(milliseconds)) * self.clockDriftFactor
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
      // Without a length, a session would reserve memory for the largest read.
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

  /// Writes bytes for a change that can be sent again, also through another open file.
  ///
  /// - Parameters:
  ///   - bytes: at most 2 MiB at an offset, and ``pieceByteCountMax`` at the end of the file.
  ///   - attributes: set in the same step. If they are refused, nothing is written.
  ///   - former: the write that must come directly before this one, and may still be running; nil for none.
  /// - Throws: with the reason ``BlocktreeError/Reason/outOfOrder`` if `former` was not the last change made through
  ///   this open file, or if that is unknown. Then nothing was written, unless an earlier attempt succeeded.
  package func write(
    _ bytes: [UInt8], at offset: UInt64?, setting attributes: WrittenAttributes = WrittenAttributes(),
    as change: OpenFileChange, after former: OpenFileChange? = nil
  ) async throws -> FileInfo {
    var request = Blocktree_V1_WriteRequest()
    if let former {
      guard let id = await former.awaitedID() else { throw BlocktreeError.previousWriteUnknown }
      request.header.follows = id
    }
    request.header.openFile = self.address
    request.header.writeMode = offset == nil ? .append : .atOffset
    request.header.offset = offset ?? 0
    if !attributes.isEmpty { request.header.attributes = attributes.message }
    request.data = Data(bytes)
    return try await self.ask(for: change) { id in
      if let id { request.header.operation = id }
      return OpenFileWrite(request: request)
    }
  }

  /// Sets the size of the file. Added bytes read as zeros. With size 0, the trash keeps up to 16 MiB as a version.
  @discardableResult
  public func truncate(to size: UInt64) async throws -> FileInfo {
    try await self.truncate(to: size, as: OpenFileChange())
  }

  /// Sets the size of the file, for a change that can be sent again.
  package func truncate(
    to size: UInt64, as change: OpenFileChange, for origin: RequestOrigin? = nil
  ) async throws -> FileInfo {
    var request = Blocktree_V1_TruncateRequest()
    if let origin { request.setOrigin(change.firstOrigin(origin)) }
    request.openFile = self.address
    request.size = size
    let configuration = self.client.core.configuration
    if self.client.skipsTrash || !configuration.keepsReplacedFiles { request.skipTrash() }
    request.applyTrashRule(minimumAge: configuration.minimumAgeForTrash)
    return try await self.ask(for: change) { id in
      if let id { request.operation = id }
      return request
    }
  }

  /// Adds zeros until the file has this size. A longer file stays as it is.
  package func enlarge(to size: UInt64, as change: OpenFileChange) async throws -> FileInfo {
    var request = Blocktree_V1_WriteRequest()
    request.header.openFile = self.address
    request.header.writeMode = .enlarge
    request.header.offset = size
    return try await self.ask(for: change) { id in
      if let id { request.header.operation = id }
      return OpenFileWrite(request: request)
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
}

extension BlocktreeError {
  fileprivate static var previousWriteUnknown: BlocktreeError {
    BlocktreeError(
      code: .failedPrecondition, reason: .outOfOrder,
      message: "The result of the write before this one is not known yet.")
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
