// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore

/// The response to GET: the whole file, a range, or the status that it has not changed.
struct FileResponse: Sendable {
  private let client: Client
  private let path: String
  private let info: FileInfo

  init(_ client: Client, _ path: String, _ info: FileInfo) {
    (self.client, self.path, self.info) = (client, path, info)
  }

  /// The response for a browser, which runs no code from the file.
  func download(_ path: WebPath, _ request: RequestHead, _ slot: TransferLimiter.Slot) async throws -> Response {
    if let size = request.pictureSize {
      let file: FileBody = FileBody(client: self.client, path: self.path, info: self.info)
      return try await ThumbnailResponse(file: file, size: size).response(request, slot)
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
    _ = try await self.client.readBytes(self.path, count: 1)
    let tag = self.info.entityTag
    var headers: HTTPFields = [
      .eTag: tag, .acceptRanges: "bytes", .lastModified: HTTPDate.text(self.info.modified), .cacheControl: "no-cache",
    ]
    guard ReadCondition.ifMatchHolds(request, tag: tag, modified: self.info.modified) else {
      return Response(status: .preconditionFailed, headers: headers)
    }
    if ReadCondition.clientHasVersion(request, tag: tag, modified: self.info.modified) {
      return Response(status: .notModified, headers: headers)
    }
    // Send a part only if the client has the rest of the same version.
    let takesPart = request.method == "GET" && request.headers["if-range"].map { $0 == tag } ?? true
    let body = FileBody(client: self.client, path: self.path, info: self.info)
    switch ByteRange.choose(takesPart ? request.headers["range"] : nil, of: self.info.size) {
    case .all: return Response(status: .ok, headers: headers, body: body.response(0..<self.info.size, slot))
    case .part(let range):
      headers[.contentRange] = "bytes \(range.lowerBound)-\(range.upperBound - 1)/\(self.info.size)"
      return Response(status: .partialContent, headers: headers, body: body.response(range, slot))
    case .unsatisfiable:
      headers[.contentRange] = "bytes */\(self.info.size)"
      return Response(status: .rangeNotSatisfiable, headers: headers)
    }
  }
}
