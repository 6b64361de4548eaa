// SPDX-License-Identifier: Apache-2.0

internal import Trust

/// A person's access to a server: a password, and a device that acts for the person.
package struct WebLogin: Codable, Hashable, Sendable {
  package let person: String
  package let device: String
  /// A fast hash is enough, because passwords are random.
  let passwordSHA256: String

  /// 120 bits.
  private static let passwordCharacterCount: Int = 24

  package static func make(person: String, device: String) -> (login: WebLogin, password: String) {
    let password = Secret.password(String(Secret.make().prefix(Self.passwordCharacterCount)))
    return (WebLogin(person: person, device: device, passwordSHA256: Self.hash(password)), password)
  }

  package var credentialPath: String { "\(self.person)@\(self.device)" }

  /// The name to log in with. It need not be unique, because the password selects the login.
  package var user: String { Self.user(named: self.person) }

  /// Reduces `/people/Ann` to `ann`. Phones capitalize names and add spaces, and HTTP allows no colon in a name.
  static func user(named name: String) -> String {
    (name.split(separator: "/").last ?? "").trimmed.lowercased().filter { $0 != ":" }
  }

  static func hash(_ password: String) -> String { Digest32(sha256: Array(password[...].trimmed.utf8)).description }
}
