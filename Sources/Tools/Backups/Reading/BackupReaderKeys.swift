// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import FoundationEssentials
package import Trust

/// The keys for reading files in a backup: those of a person, or those of the domain's root.
///
/// Certificates are not needed, so a person can read backups after a credential has expired or was lost.
package struct BackupReaderKeys: Sendable {
  let root: RootCertificate
  let agreement: AgreementPrivateKey

  /// The id of the domain, without `bt://`.
  package var domain: String { self.root.domain.description }

  package init(root: RootCertificate, agreement: AgreementPrivateKey) {
    self.root = root
    self.agreement = agreement
  }

  /// Reads the keys in a profile.
  package init(profile directory: String) throws(ProfileError) {
    (self.root, self.agreement) = try Profile.readDecryptionKeys(directory)
  }

  /// Reads the root key, which opens everything that is not cut off.
  package init(rootKey path: String) throws {
    let keys: PrincipalKeys
    do { keys = try RootKeyFile.load(from: path) } catch { throw ProfileError(path, rootKeyFile: error) }
    // Only the key of a root certificate matters, and the domain's id follows from it.
    self.init(root: try CertificateAuthority(newRoot: keys.signing, at: .now).root, agreement: keys.agreement)
  }
}
