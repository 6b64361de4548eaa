// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Recognizes files that people and other programs put beside backups. A store neither reports nor removes them.
enum ForeignFiles {
  /// Whether a partial file beside the backups is left from a write of the store.
  static func isStoreLeftover(_ name: String) -> Bool {
    let parts: [String] = name.split(separator: ".").map { String($0) }
    guard parts.count > 1 else { return false }
    if parts[1] == "backup" { return self.beginsWithBackupID(name) }
    if parts[1] == "damaged" { return parts[0].allSatisfy(\.isHexDigit) }
    return [StoredBackup.markerFileName, "identity", "last-reread", "last-trials"].contains(parts[0])
  }

  private static func beginsWithBackupID(_ name: String) -> Bool {
    let shape: String = String(name.prefix(20).map { $0.isNumber ? "0" : $0 })
    return shape == "0000-00-00T00-00-00Z"
  }

  /// Whether a file that is not a valid stored backup never was one. A damaged backup still has the name that the store
  /// gave it, or the beginning of its format.
  static func isForeign(_ name: String, at location: any BackupLocation) async -> Bool {
    if self.beginsWithBackupID(name) { return false }
    // A complete backup file needs no pieces.
    let complete = BackupFormat.beginning()
    guard let start = try? await location.read(name, at: 0, count: complete.count) else { return false }
    return start == complete || !start.starts(with: BackupFormat.magic)
  }
}
