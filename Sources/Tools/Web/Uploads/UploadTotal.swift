// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Trees

/// Asks the node whether uploads can fit a quota together, before the first of them displaces the trash.
struct UploadTotal: Sendable {
  private static let listByteCountMax: Int = 4 << 20
  private static let depthMax: Int = 256

  let site: WebSite
  let directory: WebPath

  /// - Parameter content: a JSON object with the size for each encoded path. All paths must be below the directory.
  func requireSpace(_ content: RequestContent) async throws {
    guard let slot = self.site.transferLimiter.reserveSlot() else { throw UploadFailure.tooManyTransfers }
    defer { withExtendedLifetime(slot) {} }
    let json: Data = Data(try await content.bytes(limit: Self.listByteCountMax))
    guard let sizes = try? JSONDecoder().decode([String: UInt64].self, from: json) else {
      throw UploadFailure.malformed
    }
    let files: [PlannedCopy.ListedFile] = try sizes.map { encoded, size in
      guard let path = WebPath(encoded: encoded), path.isAtOrBelow(self.directory), path.names.count <= Self.depthMax
      else { throw UploadFailure.malformed }
      return (Array(path.names.dropFirst(self.directory.names.count)), size)
    }
    let plan: PlannedCopy? = await PlannedCopy(at: [RemotePath(text: self.directory.text)], self.site.client)
    do { try await plan?.requireSpace(for: files) } catch { throw PathFailure.cause(of: error) }
  }
}
