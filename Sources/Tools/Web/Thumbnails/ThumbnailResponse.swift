// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore
internal import NIOCore

/// The response to `?thumbnail` and `?preview`.
struct ThumbnailResponse: Sendable {
  let source: FileSource
  let size: PictureScaler.Size

  /// Concurrent thumbnails of one reader. Through a proxy with HTTP/2, a browser requests up to this many at once.
  static let readerCountMax: Int = 128

  /// - Throws: the domain's error if the client may not read the file, even if the picture is cached.
  func response(_ request: RequestHead, _ slot: TransferLimiter.Slot) async throws -> Response {
    let info: FileInfo = try await self.source.readableInfo()
    guard let thumbnails = Thumbnails.shared else { return self.substitute("This server makes no thumbnails.") }
    var headers: HTTPFields = [.eTag: info.entityTag, .cacheControl: "private, no-cache"]
    if ReadCondition.clientHasVersion(request, tag: info.entityTag, modified: info.modified) {
      return Response(status: .notModified, headers: headers)
    }
    let picture: Thumbnails.Picture
    do {
      picture = try await thumbnails.picture(of: self.source, info, self.size, reader: request.source)
    } catch  where !(error is BlocktreeError) {
      return .plain(.serviceUnavailable, "The picture cannot be shown now; try again in a moment.")
    }
    switch picture.outcome {
    case .failure(let refusal): return self.substitute(refusal.rawValue)
    case .success(let bytes):
      headers[.eTag] = picture.original.entityTag
      headers[.contentType] = "image/jpeg"
      let body: ResponseBody = ResponseBody(contentLength: bytes.count) { writer in
        defer { withExtendedLifetime(slot) {} }
        try await writer.write(ByteBuffer(bytes: bytes))
        try await writer.finish(nil)
      }
      return Response(status: .ok, headers: headers, body: body)
    }
  }

  /// The original takes the place of a preview, if browsers can show it.
  private func substitute(_ reason: String) -> Response {
    let showsOriginal: Bool = self.size == .preview && MediaType.pictureType(self.source.path) != nil
    return showsOriginal ? .redirect(to: "?open") : .plain(.unsupportedMediaType, reason)
  }
}

extension RequestHead {
  /// The size of the scaled picture that the query asks for.
  var pictureSize: PictureScaler.Size? { PictureScaler.Size.allCases.first { self.query.contains($0.rawValue) } }

  /// Thumbnails are small, and many wait at once, so they have their own limits instead of those for transfers.
  var isForThumbnail: Bool { self.method != "POST" && self.pictureSize == .thumbnail }
}
