// SPDX-License-Identifier: Apache-2.0

internal import HTTPTypes
internal import HummingbirdCore
internal import NIOCore
private import Support

/// The body of a request, checked for completeness.
///
/// A site can read it once, and may stop at any point. ``HTTPListener`` disposes of the rest.
final class RequestContent: Sendable {
  struct Incomplete: Error, CustomStringConvertible {
    var description: String { "the server did not receive all of the data; try again" }
  }

  struct TooLong: Error, CustomStringConvertible {
    var description: String { "the request is too large" }
  }

  private enum Progress { case unread, begun, complete }

  /// Skipping an unread body up to this size is cheaper than a new connection.
  private static let skippedByteCountMax: UInt64 = 256 << 10

  private let body: RequestBody
  private let isChunked: Bool
  private let progress: Mutex<Progress> = Mutex(.unread)
  /// Nil if the body is sent in chunks, which mark its end themselves.
  let byteCount: UInt64?
  /// The sum of the chunks, which Finder announces.
  let expectedByteCount: UInt64?
  /// Whether the client may wait for "100 Continue" before it sends the body.
  let expectsContinue: Bool

  init(_ request: Request) {
    self.body = request.body
    self.isChunked = request.headers.contains(.transferEncoding)
    self.byteCount = request.headers[.contentLength].flatMap { UInt64($0) }
    let expected: String? = HTTPField.Name("X-Expected-Entity-Length").flatMap { request.headers[$0] }
    self.expectedByteCount = expected.flatMap { UInt64($0) }
    self.expectsContinue = request.headers[.expect]?.lowercased() == "100-continue"
  }

  /// Whether the connection can serve another request if the site reads no further.
  var permitsNextRequest: Bool {
    switch self.progress.withLock({ $0 }) {
    case .complete: true
    // A cancelled read ends NIO's input for good.
    case .begun: false
    // A client that waited may send either the body or its next request (RFC 9110, 10.1.1).
    case .unread: !self.isChunked && self.byteCount ?? 0 <= (self.expectsContinue ? 0 : Self.skippedByteCountMax)
    }
  }

  /// - Throws: `Incomplete` if the connection ended before the body, or the body was read before.
  func forEach(_ take: (ByteBuffer) async throws -> Void) async throws {
    try self.progress.withLock { progress in
      guard progress == .unread else { throw Incomplete() }
      progress = .begun
    }
    var byteCount: UInt64 = 0
    var parts: RequestBody.AsyncIterator = self.body.makeAsyncIterator()
    while true {
      let part: ByteBuffer?
      do { part = try await parts.next() } catch { throw error is CancellationError ? error : Incomplete() }
      guard let part else { break }
      byteCount += UInt64(part.readableBytes)
      try await take(part)
    }
    // The sequence can end without an error when the task is cancelled or the connection breaks.
    try Task.checkCancellation()
    guard self.byteCount == nil || self.byteCount == byteCount else { throw Incomplete() }
    self.progress.withLock { $0 = .complete }
  }

  /// Reads the whole body, up to a limit.
  func bytes(limit: Int) async throws -> [UInt8] {
    guard self.byteCount ?? 0 <= UInt64(limit) else { throw TooLong() }
    var bytes: [UInt8] = []
    try await self.forEach { part in
      guard bytes.count + part.readableBytes <= limit else { throw TooLong() }
      bytes += part.readableBytesView
    }
    return bytes
  }
}
