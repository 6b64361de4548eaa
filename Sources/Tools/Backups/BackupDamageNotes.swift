// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Inodes
private import Support
internal import Trust

/// Remembers the damaged pieces of a store until they are replaced or no longer needed.
///
/// Each note is an empty file beside the backups. So readers need no lock, and the store's owner can remove a note that
/// root has written. A note is only a reason to read the piece again.
package final class BackupDamageNotes: Sendable {
  /// Gets the name of a damaged piece, even if the store is read-only.
  package typealias Observer = @Sendable (_ piece: String, _ storeIdentity: String?) -> Void

  private let location: any BackupLocation
  private let observer: Observer?
  private let recorded: Mutex<Set<String>> = Mutex([])

  private static let suffix: String = StoredBackup.damageNoteSuffix
  /// The most notes that one reader writes.
  static let countMax: Int = 4_096

  init(at location: any BackupLocation, observer: Observer?) { (self.location, self.observer) = (location, observer) }

  /// Ignores errors: the caller reports the damage itself, and the store may be read-only.
  func record(_ digest: Digest32) async {
    let name: String = Hex.text(digest.bytes)
    guard self.recorded.withLock({ $0.count < Self.countMax && $0.insert(name).inserted }),
      // If the disk was unplugged, its pieces are not damaged, and its folder must not be created again.
      (try? await self.location.describe(StoredBackup.markerFileName)) != nil
    else { return }
    self.observer?(name, try? await BackupStoreIdentity.read(at: self.location))
    try? await self.location.writeIfMissing([], to: name + Self.suffix)
  }

  func all() async throws -> [Digest32] {
    (try await self.location.list("") ?? []).filter { $0.hasSuffix(Self.suffix) }
      .compactMap { Digest32(hexadecimal: String($0.dropLast(Self.suffix.count))) }
  }

  func remove(_ digest: Digest32) async throws {
    let name: String = Hex.text(digest.bytes)
    try await self.location.remove(name + Self.suffix)
    _ = self.recorded.withLock { $0.remove(name) }
  }
}
