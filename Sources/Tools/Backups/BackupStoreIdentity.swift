// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Support

/// A random name that tells a store from other stores at the same path. Copies of a store have the same identity.
package enum BackupStoreIdentity {
  /// Not a part of the store's marker, which cannot be replaced while other programs may lock it.
  private static let fileName: String = "identity"
  private static let byteCount: Int = 16

  /// Nil if the store has none yet.
  package static func read(at location: any BackupLocation) async throws -> String? {
    try await location.read(self.fileName, at: 0, count: 2 * self.byteCount).map { String(decoding: $0, as: UTF8.self) }
  }

  /// Gives a store an identity, unless another program was faster. Returns the identity that the store has then.
  package static func assign(at location: any BackupLocation) async throws -> String? {
    let identity: String = Hex.text((0..<self.byteCount).map { _ in .random(in: .min ... .max) })
    try await location.writeIfMissing(Array("\(identity)\n".utf8), to: self.fileName)
    try await location.makeWritesDurable()
    return try await self.read(at: location)
  }
}
