// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
private import Support
internal import SwiftProtobuf
internal import Transport

private import struct Synchronization.Atomic

/// A file, or a range of it, that is being downloaded: its bytes in order, all of one version, in parts of at most 128
/// KiB. It can be iterated once. However slow the reader is, about 16 MiB are buffered at most.
public struct FileReader: AsyncSequence, AsyncIteratorProtocol {
  public typealias Element = [UInt8]

  /// The version of the file that is being read.
  public let info: FileInfo
  private var parts: FileReadStream

  init(_ parts: FileReadStream) throws(BlocktreeError) {
    self.info = try FileInfo(parts.info)
    self.parts = parts
  }

  public func makeAsyncIterator() -> FileReader { self }

  public mutating func next() async throws -> [UInt8]? {
    do {
      return try await self.parts.next().map { Array($0) }
    } catch {
      throw try BlocktreeError(thrown: error)
    }
  }
}

/// The parts of a file as they arrive, without copying them.
///
/// If the connection breaks, the rest is fetched in ranges from any process that serves the file, as long as the file
/// still has the same content.
struct FileReadStream {
  let info: Blocktree_V1_FileInfo
  private let client: Client
  private let cluster: ClusterCaller
  private let connection: NodeConnection
  private let request: Blocktree_V1_ReadRequest
  private var pieces: ArraySlice<Data>
  /// Nil after the stream has broken.
  private var messagesUnlessBroken: RPCAsyncSequence<Blocktree_V1_ReadResponse, any Error>.AsyncIterator?
  /// Offset of the next byte to receive.
  private var receiveOffset: UInt64
  /// The rest of the file after the stream has broken.
  private var resumed: RangePipeline<[Data]>?

  private static let resumedDepths: ClosedRange<Int> = 4...16

  /// Waits for the first message, which describes the file.
  init(
    _ response: StreamingClientResponse<Blocktree_V1_ReadResponse>, to request: Blocktree_V1_ReadRequest,
    of cluster: ClusterCaller, over connection: NodeConnection, _ client: Client
  ) async throws {
    var messages = response.messages.makeAsyncIterator()
    guard let first = try await messages.next(isolation: #isolation), first.hasInfo else {
      throw BlocktreeError.malformedAnswer("info")
    }
    self.info = first.info
    self.client = client
    self.cluster = cluster
    self.connection = connection
    self.request = request
    self.pieces = first.data.isEmpty ? [] : [first.data]
    self.messagesUnlessBroken = messages
    self.receiveOffset = request.offset
    try self.advance(by: first.data.count)
  }

  /// Counts received bytes. Only a wrong answer can have bytes beyond the highest offset.
  private mutating func advance(by byteCount: Int) throws(BlocktreeError) {
    let (receiveOffset, overflows) = self.receiveOffset.addingReportingOverflow(UInt64(byteCount))
    guard !overflows else { throw .malformedAnswer("data") }
    self.receiveOffset = receiveOffset
  }

  mutating func next() async throws -> Data? {
    if let piece = self.pieces.popFirst() { return piece }
    do {
      while let message = try await self.messagesUnlessBroken?.next(isolation: #isolation) {
        try self.advance(by: message.data.count)
        if !message.data.isEmpty { return message.data }
      }
      if self.messagesUnlessBroken != nil { return nil }
    } catch {
      let failure = try BlocktreeError(thrown: error)
      guard failure.isTransient else { throw failure }
      if self.connection.wasUnresponsive { throw self.cluster.timeoutErrorWithAddress }
      self.messagesUnlessBroken = nil
      self.resumed = RangePipeline(min(self.receiveOffset, self.end)..<self.end, depths: Self.resumedDepths)
    }
    return try await self.fetchNextRange()
  }

  private mutating func fetchNextRange() async throws -> Data? {
    let (request, info, client): (Blocktree_V1_ReadRequest, Blocktree_V1_FileInfo, Client) = (
      self.request, self.info, self.client
    )
    let pieces: [Data]? = try await self.resumed?.next { range in
      {
        var request: Blocktree_V1_ReadRequest = request
        (request.offset, request.length) = (range.lowerBound, UInt64(range.count))
        return try await Self.fetch(request, of: info, client)
      }
    }
    self.pieces = (pieces ?? [])[...]
    return self.pieces.popFirst()
  }

  private var end: UInt64 {
    let (end, overflows) = self.request.offset.addingReportingOverflow(self.request.length)
    return self.request.length == 0 || overflows ? self.info.size : min(end, self.info.size)
  }

  private static func fetch(
    _ request: Blocktree_V1_ReadRequest, of info: Blocktree_V1_FileInfo, _ client: Client
  ) async throws -> [Data] {
    let timeout: Duration? = client.timeout
    return try await client.core.performRouted(request.path, timeout: nil, isMutation: false) { attempt in
      var request = request
      request.path = attempt.path
      let message = request
      attempt.clusterCallState.resumesTransfer = true
      return try await ClusterRead.perform(in: &attempt) { connection, options, _ in
        var options: CallOptions = options
        options.timeout = timeout
        return try await connection.withStallTimeout(options) {
          try await Self.fetch(message, of: info, connection, $0)
        }
      }
    }
  }

  private static func fetch(
    _ request: Blocktree_V1_ReadRequest, of info: Blocktree_V1_FileInfo, _ connection: NodeConnection,
    _ options: CallOptions
  ) async throws -> [Data] {
    try await connection.filesystem.read(request, options: options) { response in
      var (pieces, byteCount): ([Data], UInt64) = ([], 0)
      for try await message in response.messages {
        if message.hasInfo, try !FileInfo(message.info).hasSameBytes(as: FileInfo(info)) {
          throw BlocktreeError.changedDuringRead(request.path)
        }
        byteCount += UInt64(message.data.count)
        guard byteCount <= request.length else { throw BlocktreeError.malformedAnswer("data") }
        if !message.data.isEmpty { pieces.append(message.data) }
      }
      // The content is the same, so the range cannot be shorter.
      guard byteCount == request.length else { throw BlocktreeError.malformedAnswer("data") }
      return pieces
    }
  }
}

extension FileInfo {
  /// Whether both describe one content of one file. Attributes and new keys raise the version, but keep the token.
  package func hasSameBytes(as other: FileInfo) -> Bool {
    guard let token = self.contentToken, let otherToken = other.contentToken else {
      return self.isSameVersion(as: other)
    }
    return self.id == other.id && token == otherToken
  }
}

extension Client {
  /// Reads a file, or a range of it.
  ///
  /// ```swift
  /// let sum = try await client.read("/numbers", from: 4096) { file in
  ///   var sum = 0
  ///   for try await bytes in file { for byte in bytes { sum += Int(byte) } }
  ///   return sum
  /// }
  /// ```
  ///
  /// If the connection fails, reading continues over another one, as long as the file still has the same content. If
  /// the file has changed, this throws an error with the reason ``BlocktreeError/Reason/conflict``, because only the
  /// caller knows what to do with the data read so far.
  ///
  /// - Parameters:
  ///   - offset: the first byte to read. Beyond the end of the file nothing is read.
  ///   - count: the maximum number of bytes to read; nil to read up to the end.
  ///   - body: reads the file while it arrives. The transfer ends when `body` returns.
  public func read<Result: Sendable>(
    _ path: String, from offset: UInt64 = 0, count: UInt64? = nil,
    _ body: @Sendable @escaping (FileReader) async throws -> Result
  ) async throws -> Result {
    try await self.streamParts(path, from: offset, count: count) { try await body(FileReader($0)) }
  }

  /// Reads a whole file into memory.
  ///
  /// - Parameter limit: the largest size in bytes; a larger file is an error.
  public func readAll(_ path: String, limit: Int = 64 << 20) async throws -> FileBytes {
    try await self.streamParts(path, from: 0, count: nil) { parts in
      let info = try FileInfo(parts.info)
      guard info.size <= UInt64(max(limit, 0)) else {
        throw BlocktreeError(
          code: .outOfRange, reason: .tooLarge, message: "The file is larger than the limit.",
          metadata: ["limit": "\(limit)", "found": "\(info.size)"])
      }
      var bytes: [UInt8] = []
      bytes.reserveCapacity(Int(info.size))
      var parts = parts
      while let part = try await parts.next() {
        bytes.append(contentsOf: part)
        guard bytes.count <= limit else { throw BlocktreeError.malformedAnswer("data") }
      }
      return FileBytes(info: info, bytes: bytes)
    }
  }

  /// Reads a file in the parts that arrive, without copying them.
  func streamParts<Result: Sendable>(
    _ path: String, from offset: UInt64, count: UInt64?,
    _ body: @Sendable @escaping (FileReadStream) async throws -> Result
  ) async throws -> Result {
    let request = Blocktree_V1_ReadRequest.with {
      $0.path = path
      $0.offset = offset
      $0.length = count ?? 0
    }
    return try await self.performRead(request, body)
  }

  func performRead<Result: Sendable>(
    _ request: Blocktree_V1_ReadRequest, _ body: @Sendable @escaping (FileReadStream) async throws -> Result
  ) async throws -> Result {
    var request = request
    request.path = try self.treePath(request.path)
    let hasBegun = Flag()
    // Keep an error of `body` apart: it belongs to the caller, and must be neither converted nor cause a retry.
    let thrown = Mutex<(any Error)?>(nil)
    do {
      return try await self.core.performRouted(request.path, timeout: nil, isMutation: false) { attempt in
        var request = request
        request.path = attempt.path
        let message = request
        // `body` cannot run twice, not even after a redirect to another cluster.
        guard !hasBegun.isSet else { throw BlocktreeError.malformedAnswer("info") }
        let cluster = attempt.cluster
        return try await ClusterRead.perform(in: &attempt) { connection, options, delivery in
          try await cluster.shared.lanes.run(near: connection) { lane in
            try await lane.filesystem.read(message, options: options) { response in
              let parts = try await FileReadStream(response, to: message, of: cluster, over: connection, self)
              try delivery.begin()
              hasBegun.set()
              do {
                return try await body(parts)
              } catch {
                thrown.withLock { $0 = error }
                throw error
              }
            }
          }
        }
      }
    } catch {
      throw thrown.withLock { $0 } ?? error
    }
  }
}

/// A flag that can only be set.
final class Flag: Sendable {
  private let value = Atomic(false)

  var isSet: Bool { self.value.load(ordering: .acquiring) }

  func set() { self.value.store(true, ordering: .releasing) }
}
