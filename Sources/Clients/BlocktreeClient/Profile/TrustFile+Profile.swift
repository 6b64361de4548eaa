// SPDX-License-Identifier: Apache-2.0

private import Support
internal import Trust

extension TrustFile {
  /// Reads the file in a profile. A missing or damaged file counts as empty.
  init(in directory: String, root: RootCertificate, warrants: [RecoveryWarrant]) {
    let bytes: [UInt8]? =
      directory.isEmpty
      ? nil : try? DurableFile<ProfileError>.read("\(directory)/\(Self.name)", limit: Self.byteCountMax)
    self.init(bytes: bytes ?? [], root: root, warrants: warrants)
  }

  /// Adds to the file in a profile, which other programs may have changed. Returns the file's new content.
  static func saveMerged(_ trust: NodeTrust, _ log: NewsLog, into directory: String) throws(ProfileError) -> TrustFile {
    try PrivateFiles.withLock(on: directory) { () throws(ProfileError) -> TrustFile in
      let saved: [TreePath: RecoveryWarrant] = (try? KnownIncarnations.read(directory, trust.root)) ?? [:]
      var file: TrustFile = TrustFile(in: directory, root: trust.root, warrants: Array(saved.values))
      file.merge(trust, log, at: KnownTrust.now)
      guard let bytes = try? file.encoded() else { return file }
      try PrivateFiles.write(String(decoding: bytes, as: UTF8.self) + "\n", to: "\(directory)/\(TrustFile.name)")
      return file
    }
  }
}
