// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore

/// The response to GET: the whole file, a range, or the status that it has not changed.
struct FileResponse: Sendable {
  private let source: FileSource
  /// An earlier description, which tells what to read. The response describes the version that it then gets.
  private let expected: FileInfo

  init(_ source: FileSource, _ expected: FileInfo) { (self.source, self.expected) = (source, expected) }

  /// The response for a browser, which runs no code from the file.
  func download(_ path: WebPath, _ request: RequestHead, _ slot: TransferLimiter.Slot) async throws -> Response {
    if let size = request.pictureSize {
      return try await ThumbnailResponse(source: self.source, size: size).response(request, slot)
    }
    let name: String = path.name ?? ""
    let media: (kind: MediaFile.Kind, type: String)? = MediaType.forBrowsers(name)
    let isShown: Bool = media.map { MediaType.isSafeToOpen($0.type) } ?? false && !request.query.contains("save")
    var response: Response = try await self.response(request, slot)
    response.headers[.contentType] = media?.type ?? "application/octet-stream"
    response.headers[.contentDisposition] = ContentDisposition.header(isShown ? "inline" : "attachment", name)
    // The browser's player requests the file again, and needs the cookie for that. Scripts and forms stay forbidden.
    let isPlayed: Bool = media?.kind == .video || media?.kind == .audio
    response.headers[.contentSecurityPolicy] =
      "default-src 'none'; style-src 'unsafe-inline'; "
      + (isPlayed ? "media-src 'self'; sandbox allow-same-origin" : "sandbox")
    return response
  }

  /// - Throws: an error if the file cannot be read. It is thrown before the response begins, so that the client
  ///   receives an error status.
  func response(_ request: RequestHead, _ slot: TransferLimiter.Slot) async throws -> Response {
    var read: StartedRead
    if request.method != "HEAD", let range = Self.plan(request, self.expected).range {
      // The file may have grown.
      let count: UInt64? = range.upperBound < self.expected.size ? range.upperBound - range.lowerBound : nil
      read = try await StartedRead(self.source, from: range.lowerBound, count: count)
    } else {
      read = try await StartedRead(self.source, count: 1)
    }
    if request.method != "HEAD", let range = Self.plan(request, read.info).range, !read.covers(range) {
      // Another version needs other bytes. A read of the whole file has those of any version.
      read = try await StartedRead(self.source)
    }
    let plan: Plan = Self.plan(request, read.info)
    guard let range = plan.range else { return Response(status: plan.status, headers: plan.headers) }
    return Response(status: plan.status, headers: plan.headers, body: read.body(range, slot))
  }

  /// `range` is nil for a response without content.
  private typealias Plan = (status: HTTPResponse.Status, headers: HTTPFields, range: Range<UInt64>?)

  /// The response for one version of the file.
  private static func plan(_ request: RequestHead, _ info: FileInfo) -> Plan {
    let tag: String = info.entityTag
    var headers: HTTPFields = [
      .eTag: tag, .acceptRanges: "bytes", .lastModified: HTTPDate.text(info.modified), .cacheControl: "no-cache",
    ]
    guard ReadCondition.ifMatchHolds(request, tag: tag, modified: info.modified) else {
      return (.preconditionFailed, headers, nil)
    }
    if ReadCondition.clientHasVersion(request, tag: tag, modified: info.modified) {
      return (.notModified, headers, nil)
    }
    // Send a part only if the client has the rest of the same version.
    let takesPart: Bool = request.method == "GET" && request.headers["if-range"].map { $0 == tag } ?? true
    switch ByteRange.choose(takesPart ? request.headers["range"] : nil, of: info.size) {
    case .all: return (.ok, headers, 0..<info.size)
    case .part(let range):
      headers[.contentRange] = "bytes \(range.lowerBound)-\(range.upperBound - 1)/\(info.size)"
      return (.partialContent, headers, range)
    case .unsatisfiable:
      headers[.contentRange] = "bytes */\(info.size)"
      return (.rangeNotSatisfiable, headers, nil)
    }
  }
}
