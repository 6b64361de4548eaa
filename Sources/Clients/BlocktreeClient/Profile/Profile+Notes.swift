// SPDX-License-Identifier: Apache-2.0

extension Profile {
  /// The file with the plans of `btrpc backup schedule`.
  package static let backupPlansFile = "backups.json"
  /// The file with the identities of backup targets, and the damage that was found there.
  package static let backupTargetsFile: String = "backup-targets.json"

  /// Reads a program's own file in a profile directory; nil if the file does not exist.
  package static func readApplicationFile(_ name: String, in directory: String) throws(ProfileError) -> String? {
    let path = "\(directory)/\(name)"
    return PrivateFiles.exists(path) ? try PrivateFiles.readText(path) : nil
  }

  /// Changes a program's own file under the directory's lock. The change is durable when this returns.
  ///
  /// - Parameter change: turns the current content into the new one.
  package static func changeApplicationFile<Failure: Error>(
    _ name: String, in directory: String, _ change: (String?) throws(Failure) -> String
  ) throws {
    try PrivateFiles.requirePrivate(directory: directory)
    let result = try PrivateFiles.withLock(on: directory) { () throws(ProfileError) -> Result<Void, Failure> in
      let text: String
      let former = try Self.readApplicationFile(name, in: directory)
      do throws(Failure) { text = try change(former) } catch { return .failure(error) }
      try PrivateFiles.write(text, to: "\(directory)/\(name)")
      try PrivateFiles.synchronizeDirectory(directory)
      return .success(())
    }
    try result.get()
  }
}
