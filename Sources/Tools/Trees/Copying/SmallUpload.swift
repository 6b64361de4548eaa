// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// Copies one small file into the domain without first asking whether the destination is a directory.
///
/// It handles only success, and failures after which no other write may follow. ``UploadCopy`` handles the rest, so
/// that both report the same errors.
package struct SmallUpload {
  /// Sending a larger file in vain can take longer than asking first.
  private static let byteCountMax = 64 << 10

  private let local: String
  private let name: String
  private let bytes: [UInt8]
  private let mode: FileMode

  /// Reads a local file. Nil unless it is a small regular file that one write can copy.
  package init?(reading local: String) async {
    let file = try? await LocalFile.onThread { () throws -> (bytes: [UInt8], mode: FileMode)? in
      let description = try LocalFile.describe(local, followsLink: true)
      let mode = FileMode(rawValue: description.mode.rawValue & 0o777)
      guard description.kind == .file, !description.isSparse, description.size <= Self.byteCountMax,
        // Other modes depend on the group at the destination: see `UploadedMode`.
        mode == mode.withoutGroupOnlyPermissions,
        let bytes = try LocalFile.readWholeIfSmall(local, limit: Self.byteCountMax, followsLink: true),
        !description.hasChanged(until: try LocalFile.describe(local, followsLink: true))
      else { return nil }
      return (bytes, mode)
    }
    guard let file, let name = LocalPath.name(of: local) else { return nil }
    self.local = local
    self.name = name
    self.bytes = file.bytes
    self.mode = file.mode
  }

  /// Copies the file to the destination, or into it if it is a directory.
  ///
  /// - Returns: false if nothing was written or reported.
  package func run(to destination: RemotePath, _ client: Client, _ results: CopyResults) async throws -> Bool {
    let inside = destination.appending(self.name)
    for path in destination.endsWithSlash ? [inside] : [destination, inside] {
      let outcome = try await withErrorPath(destination.text) {
        try await client.writeOptimistically(self.bytes, to: path.text, mode: self.mode)
      }
      switch outcome {
      case .written(let info):
        results.add(local: self.local, remote: path.text, info)
        return true
      case .failed(let error):
        try results.reportError(PathFailure(path: path.text, error: error, concernsNewPath: true))
        return true
      case .isDirectory: continue
      case .refused: return false
      }
    }
    return false
  }
}
