// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Crypto
internal import FoundationEssentials
internal import HTTPTypes

/// Tells a browser about the files that have the names of its uploads.
struct ExistingFiles: Sendable {
  struct Description: Encodable {
    /// Encoded, in the stored Unicode form.
    let path: String
    let isFile: Bool
    let size: UInt64
    /// In seconds since 1970.
    let modified: Int64
    let tag: String
  }

  private static let pathCountMax: Int = 100
  private static let formByteCountMax: Int = 1 << 20
  private static let digestedByteCountMax: UInt64 = 16 << 20

  let site: WebSite

  /// Nil if the name is free.
  func info(of path: WebPath) async throws -> FileInfo? {
    try await self.site.client.statIfExists(self.site.names.stored(path))
  }

  /// Describes each `place` of a form. Nil stands for a free name, or for a refusal that the upload itself will get.
  func describe(_ form: RequestContent) async throws -> [Description?] {
    guard let paths = FormFields(encoded: try await form.bytes(limit: Self.formByteCountMax))?.paths("place"),
      paths.count <= Self.pathCountMax
    else { throw UploadFailure.malformed }
    var descriptions: [Description?] = []
    for path in paths {
      do {
        descriptions.append(try await self.description(of: self.site.names.stored(path)))
      } catch  where UploadFailure.status(of: error).kind == .clientError { descriptions.append(nil) }
    }
    return descriptions
  }

  private func description(of path: WebPath) async throws -> Description? {
    try await self.site.client.statIfExists(path).map {
      Description(
        path: path.encoded, isFile: $0.type == .file, size: $0.size, modified: $0.modified.seconds, tag: $0.entityTag)
    }
  }

  /// The SHA-256 of `size` bytes of the version in `If-Match`. A browser that has missed the last answer recognizes its
  /// own file by this.
  func digest(of path: WebPath, from offset: UInt64, _ request: RequestHead) async throws -> Data {
    guard let count = request.query["size"].flatMap({ UInt64($0) }), (1...Self.digestedByteCountMax).contains(count)
    else { throw UploadFailure.malformed }
    guard let slot = self.site.transferLimiter.reserveSlot() else { throw UploadFailure.tooManyTransfers }
    defer { withExtendedLifetime(slot) {} }
    return try await self.site.client.read(self.site.names.stored(path).text, from: offset, count: count) { file in
      guard request.headers["if-match"].flatMap({ EntityTag($0) })?.namesContent(of: file.info) == true else {
        throw BlocktreeError(code: .failedPrecondition, reason: .fileChanged, message: "The file has changed.")
      }
      var hash: SHA256 = SHA256()
      for try await bytes in file { hash.update(data: bytes) }
      return Data(hash.finalize())
    }
  }
}
