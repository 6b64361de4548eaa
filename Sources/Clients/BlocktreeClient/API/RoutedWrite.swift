// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
private import Support
internal import SwiftProtobuf
internal import Transport
internal import Trust

private import struct Synchronization.Atomic

/// Limits the memory that the writes of a ``RoutedAPI`` hold in order to send their data again.
final class WriteMemory: Sendable {
  fileprivate static let collectedByteCountMax: Int = 64 << 20
  /// The bytes that each write may collect beyond that limit.
  fileprivate static let guaranteedByteCount: Int = 16 << 10
  /// Each holds up to 24 MiB. Further uploads fail if their connection breaks.
  fileprivate static let resumableCountMax: Int = 4

  fileprivate let collectedByteCount: Atomic<Int> = Atomic(0)
  fileprivate let uploadCount: Atomic<Int> = Atomic(0)
}

/// A `Write` of the ``RoutedAPI``. A small one becomes a single request, which is applied once even if it must be
/// retried. A large one becomes an upload that resumes.
struct RoutedWrite: Sendable {
  private let node: NodeCall
  private let memory: WriteMemory

  init(_ node: NodeCall, _ memory: WriteMemory) { (self.node, self.memory) = (node, memory) }

  func run() async throws {
    guard let bytes = try await self.node.call.next() else {
      throw BlocktreeError.invalid("The write has no header.", field: "header")
    }
    let first: Blocktree_V1_WriteRequest = try Blocktree_V1_WriteRequest(request: bytes)
    var header: Blocktree_V1_WriteHeader = first.header
    guard header.openFile.isEmpty, !header.hasOperation, (try? TreePath(parsing: header.path)) != nil else {
      let call: ByteCall = self.node.call.prepending(bytes)
      if try await self.node.pass(call, toNodeOf: header.openFile) { return }
      return try await self.node.passStream(call)
    }
    var content: WriteContent = WriteContent(header, next: self.node.call.next)
    var parts: [DataWithTrailingHole] = [try content.accept(first)]
    if content.hasEndMessage {
      // A further message must be refused before a node gets any data.
      _ = try await content.next()
      // If memory is short, the node gets a stream, and cannot see the size.
      if !header.hasAnnouncedByteCount, first.zeros == 0 { header.announcedByteCount = UInt64(first.data.count) }
    }
    let info: Blocktree_V1_FileInfo
    if let stored = try await self.sendIfSmall(&parts, &content, header) {
      info = stored
    } else {
      info = try await self.upload(FirstParts(exchange(&parts, with: [])), followedBy: content, header)
    }
    try await self.node.call.answered(Blocktree_V1_WriteResponse.with { $0.info = info }.serializedBytes())
  }

  /// Collects the content in the only part, and sends it. Returns nil if it is too large, or memory is short.
  private func sendIfSmall(
    _ parts: inout [DataWithTrailingHole], _ content: inout WriteContent, _ header: Blocktree_V1_WriteHeader
  ) async throws -> Blocktree_V1_FileInfo? {
    var heldByteCount: Int = 0
    defer { self.memory.collectedByteCount.subtract(heldByteCount, ordering: .relaxed) }
    while true {
      let added: Int = parts[0].data.count - heldByteCount
      heldByteCount += added
      let total: Int = self.memory.collectedByteCount.add(added, ordering: .relaxed).newValue
      if total > WriteMemory.collectedByteCountMax, heldByteCount > WriteMemory.guaranteedByteCount { return nil }
      guard let more = try await content.next() else { return try await self.sendSmall(parts[0], header) }
      if more.byteCount == 0 { continue }
      guard parts[0].trailingZeros == 0, heldByteCount + more.data.count <= Client.transferByteCountMax else {
        parts.append(more)
        return nil
      }
      parts[0].data.append(more.data)
      parts[0].trailingZeros = more.trailingZeros
    }
  }

  private func sendSmall(_ part: DataWithTrailingHole, _ header: Blocktree_V1_WriteHeader) async throws
    -> Blocktree_V1_FileInfo
  {
    let request: Blocktree_V1_WriteRequest = .with {
      ($0.header, $0.data, $0.zeros) = (header, part.data, part.trailingZeros)
      $0.totalByteCount = part.byteCount
    }
    return try await self.node.client.performUnchanged(request) { request, connection, options in
      let answers: [[UInt8]] = try await self.node.exchange(request, over: connection, options)
      return try Blocktree_V1_WriteResponse(serializedBytes: answers.first ?? []).info
    }
  }

  private func upload(
    _ first: FirstParts, followedBy rest: WriteContent, _ header: Blocktree_V1_WriteHeader
  ) async throws -> Blocktree_V1_FileInfo {
    var client: Client = self.node.client
    client.buffersUploads = self.memory.uploadCount.add(1, ordering: .relaxed).newValue <= WriteMemory.resumableCountMax
    defer { self.memory.uploadCount.subtract(1, ordering: .relaxed) }
    let source: UploadSource = UploadSource(once: { file in
      for part in first.unsent.withLock({ exchange(&$0, with: []) }) { try await file.sink(part) }
      var rest: WriteContent = rest
      while let part = try await rest.next() { if part.byteCount > 0 { try await file.sink(part) } }
    })
    return try await StreamedWrite(header, from: source, isWholeFile: header.writesWholeFile, client).run()
  }
}

/// The beginning of an upload. It is freed once it is sent, because the upload can last for hours.
private final class FirstParts: Sendable {
  let unsent: Mutex<[DataWithTrailingHole]>

  init(_ parts: [DataWithTrailingHole]) { self.unsent = Mutex(parts) }
}

/// Reads the content of a write, and refuses the messages that a node would refuse. The node gets other messages, so it
/// cannot check these.
private struct WriteContent: Sendable {
  private let nextMessage: @Sendable () async throws -> [UInt8]?
  private var framing: WriteFraming
  private var isClosed: Bool = false

  var hasEndMessage: Bool { self.framing.hasEndMessage }

  init(_ header: Blocktree_V1_WriteHeader, next: @escaping @Sendable () async throws -> [UInt8]?) {
    (self.framing, self.nextMessage) = (WriteFraming(header), next)
  }

  mutating func next() async throws -> DataWithTrailingHole? {
    if !self.isClosed, let bytes = try await self.nextMessage() {
      return try self.accept(Blocktree_V1_WriteRequest(request: bytes))
    }
    self.isClosed = true
    // An aborted stream can end without an error.
    try Task.checkCancellation()
    do throws(WriteFault) { try self.framing.requireComplete() } catch { throw Self.refusal(for: error) }
    return nil
  }

  mutating func accept(_ message: Blocktree_V1_WriteRequest) throws -> DataWithTrailingHole {
    do throws(WriteFault) { try self.framing.accept(message) } catch { throw Self.refusal(for: error) }
    return DataWithTrailingHole(data: message.data, trailingZeros: message.zeros)
  }

  private static func refusal(for fault: WriteFault) -> BlocktreeError {
    switch fault {
    case .incomplete: BlocktreeError(code: .invalidArgument, reason: .uploadIncomplete, message: fault.message)
    case .tooMuchData(let byteCount):
      BlocktreeError(
        code: .invalidArgument, reason: .tooLarge, message: fault.message,
        metadata: ["field": fault.field, "limit": "\(WriteFraming.dataByteCountMax)", "found": "\(byteCount)"])
    default: BlocktreeError.invalid(fault.message, field: fault.field)
    }
  }
}
