// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials
package import Trust

/// Where to find the authority that issues certificates on this machine, without contacting a process.
package enum AuthoritySource: Hashable, Sendable {
  /// A profile directory that contains an authority.
  case profile(String)
  /// A file with the root key or its recovery code.
  case rootKey(String)

  /// Loads the authority, and checks that it is valid and belongs to this domain.
  package func load(for root: RootCertificate, at now: Date) throws(ProfileError) -> CertificateAuthority {
    switch self {
    case .profile(let directory):
      try PrivateFiles.requirePrivate(directory: directory)
      guard let authority = try Profile.readAuthority(directory) else {
        throw ProfileError(
          directory, .untrusted("it holds no authority; use the domain owner's profile, or the root key"))
      }
      do {
        return try CertificateAuthority(key: authority.keys.signing, chain: authority.chain, root: root, at: now)
      } catch {
        let path = "\(directory)/\(Profile.FileName.authority)"
        guard error == .expired else { throw ProfileError(path, .untrusted(error.sentence)) }
        throw ProfileError(path, .untrusted("it has expired; the root key renews it (--root-key FILE)"))
      }
    case .rootKey(let path):
      let key: SigningKey = try Self.readRootKey(path)
      do { return try CertificateAuthority(rootKey: key, root: root) } catch {
        throw ProfileError(RootKeyFile.displayName(of: path), .untrusted("it is not this domain's root key"))
      }
    }
  }

  /// Asks for the recovery code now, if this path needs that. Later uses of the path do not ask again.
  package static func prepareRootKey(_ path: String) throws(ProfileError) { _ = try self.readRootKey(path) }

  static func readRootKey(_ path: String) throws(ProfileError) -> SigningKey {
    do { return try RootKeyFile.load(from: path).signing } catch { throw ProfileError(path, rootKeyFile: error) }
  }
}
