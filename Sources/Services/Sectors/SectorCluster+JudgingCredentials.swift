// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import Inodes
internal import Trust

extension SectorCluster {
  /// Checks a credential file, and returns the path of its principal.
  func checkCredential(
    _ record: InodeRecord, over old: InodeRecord?, _ policy: CommitPolicy
  ) throws(SectorError) -> TreePath {
    let file = record.fileID
    guard let credential = try? CredentialFile(bytes: record.credential) else {
      throw .invalidRecord(file, .malformed("credential"))
    }
    let path = credential.claims.domainPath.path
    // A credential file without a name counts as removed. Giving it a name again adds it anew.
    let wasNamed = old.map { $0.links.part.count > 0 } ?? false
    if let old, old.credential == record.credential, wasNamed || record.links.part.count == 0 { return path }
    // An expired credential may be moved here with its directory. It gives no access, because each connection is
    // checked again.
    guard
      (try? credential.verify(with: self.verifier, at: self.date)) != nil
        || policy.isFilesystemService && (try? credential.verifyAsOfIssue(with: self.verifier)) != nil
    else { throw .badSignature(file) }
    if let present = self.credentials.entry(path), present.fileID != file {
      throw .invalidRecord(file, .contradiction("credential"))
    }
    try self.requireNotFormer(credential.claims)
    try policy.checkCredential(file, from: old.flatMap { try? CredentialFile(bytes: $0.credential) }, to: credential)
    return path
  }

  /// The reason why a validated credential may no longer enter the log, given what was applied since; nil if it still
  /// may.
  func credentialRefusal(of file: FileID, at path: TreePath, in commit: Commit) -> SectorError? {
    if let present = self.credentials.entry(path) {
      return present.fileID == file ? nil : .invalidRecord(file, .contradiction("credential"))
    }
    guard let record = commit.records.first(where: { $0.fileID == file }), record.links.part.count > 0,
      let marks = try? CredentialFile(bytes: record.credential).claims
    else { return nil }
    do throws(SectorError) { try self.requireNotFormer(marks) } catch { return error }
    return nil
  }
}
