// SPDX-License-Identifier: Apache-2.0

/// The statement in a device's certificate that the device acts for a person.
///
/// The credential of the device `laptop` of `/ann` is `/ann@laptop`. It lies beside the person's, so the same
/// authorities can sign both. The claim names the person's key and serial, so no successor at the person's path
/// inherits the device.
package struct DeviceClaim: Hashable, Sendable {
  package static let nameByteCountMax: Int = 64
  /// The most devices of one person, including logins.
  package static let countMax: Int = 32
  private static let separator: UInt8 = UInt8(ascii: "@")
  private static let label: String = "blocktree/device"

  /// The path of the device's own credential.
  package let path: TreePath
  package let person: TreePath
  /// Whether a web server holds the device's keys. Such a device may only work with files.
  package let isLogin: Bool
  private let personKeyID: Digest32
  /// The serial of the person's credential when the device was added.
  private let personSerial: UInt64

  package var name: String { String(decoding: self.path.bytes.dropFirst(self.person.bytes.count + 1), as: UTF8.self) }

  /// Returns nil if the name is invalid, or makes the path too long.
  package init?(named name: String, of person: CredentialClaims, isLogin: Bool) {
    guard let path = Self.path(of: person.domainPath.path, named: name) else { return nil }
    self.path = path
    self.person = person.domainPath.path
    self.isLogin = isLogin
    self.personKeyID = person.keyID
    self.personSerial = person.serial
  }

  /// Whether the device was issued for the person with these claims.
  ///
  /// - Parameter formerSerial: the serial of the last credential that was removed from the person's path, if any.
  package func belongs(to person: CredentialClaims, formerSerial: UInt64?) -> Bool {
    person.domainPath.path == self.person && person.keyID == self.personKeyID && person.serial >= self.personSerial
      && formerSerial.map { $0 < self.personSerial } ?? true
  }

  // MARK: Names

  /// Whether a name has 1 to 64 ASCII letters, digits, dots, hyphens or underscores.
  package static func isValidName(_ name: String) -> Bool {
    (1...self.nameByteCountMax).contains(name.utf8.count)
      && name.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "._-".contains($0)) }
  }

  /// The path of a device's credential; nil if the name is invalid, or makes the path too long.
  package static func path(of person: TreePath, named name: String) -> TreePath? {
    guard self.isValidName(name), !person.isRoot else { return nil }
    return try? TreePath(parsing: person.bytes + [self.separator] + Array(name.utf8))
  }

  /// The person for whom a device at this path would act. The path proves nothing: `/ann@example.org` can be a person.
  package static func possiblePerson(of path: TreePath) -> TreePath? {
    guard let index = path.bytes.lastIndex(of: self.separator),
      self.isValidName(String(decoding: path.bytes[(index + 1)...], as: UTF8.self)),
      let person = try? TreePath(parsing: Array(path.bytes[..<index])), !person.isRoot
    else { return nil }
    return person
  }

  // MARK: Encoding

  /// `CanonicalWriter`'s encoding, version 1, of: the person's key id and serial, and the flag of a login.
  var bytes: [UInt8] {
    var writer = CanonicalWriter(label: Self.label)
    writer.write(self.personKeyID)
    writer.write(self.personSerial)
    writer.write(self.isLogin ? 1 as UInt8 : 0)
    return writer.bytes
  }

  /// - Parameter path: the path in the certificate that contains the claim.
  init(bytes: [UInt8], at path: TreePath) throws(TrustError) {
    guard let person = Self.possiblePerson(of: path) else { throw .wrongPath }
    var reader = try CanonicalReader(bytes, label: Self.label)
    self.path = path
    self.person = person
    self.personKeyID = try reader.digest()
    self.personSerial = try reader.integer()
    self.isLogin = try reader.flag()
    try reader.requireAtEnd()
  }
}

extension VerifiedCredential {
  /// Whether the certificate has the role that its credential file in the tree has: person, device or login. An
  /// authority alone, without permission to change that file, must not be able to give a key another role.
  package func actsAs(_ stored: DeviceClaim?) -> Bool { self.device?.isLogin == stored?.isLogin }
}

extension CredentialFile {
  /// The unverified claim of a device; nil for people and processes.
  package var device: DeviceClaim? {
    let place: DomainPath = self.claims.domainPath
    guard DeviceClaim.possiblePerson(of: place.path) != nil, let der = self.chain.certificates.first else { return nil }
    return (try? ParsedCertificate(der: der, domain: place.domain))?.device
  }
}
