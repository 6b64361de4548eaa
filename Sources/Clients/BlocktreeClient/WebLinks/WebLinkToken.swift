// SPDX-License-Identifier: Apache-2.0

internal import Crypto
internal import CryptoExtras
internal import FoundationEssentials
internal import Support
internal import Trust

/// The secret in a link's address: 128 random bits, and a tag by which a web server finds the maker among its logins.
/// The tag also keeps another person from taking over the address of a link that has ended.
package struct WebLinkToken: Hashable, Sendable {
  /// 48 hexadecimal digits.
  package let text: String

  /// The beginning of a link's path on the web server.
  package static let pathPrefix: String = "/s/"
  package static let passwordByteCountMax: Int = 256
  private static let randomDigitCount: Int = 32
  private static let tagDigitCount: Int = 16
  private static let passwordRoundCount: Int = 210_000

  package init(maker: String) {
    let bytes: [UInt8] = SymmetricKey(size: .bits256).withUnsafeBytes { Array($0) }
    self.text = Self.tagged(Digest32(sha256: bytes).description, maker: maker)
  }

  package init?(text: String) {
    guard text.utf8.count == Self.randomDigitCount + Self.tagDigitCount,
      text.utf8.allSatisfy({ "0123456789abcdef".utf8.contains($0) })
    else { return nil }
    self.text = text
  }

  private static func tagged(_ digits: String, maker: String) -> String {
    let random = String(digits.prefix(Self.randomDigitCount))
    return random + Digest32(sha256: (random + maker).utf8).description.prefix(Self.tagDigitCount)
  }

  package func isMade(by person: String) -> Bool { Self.tagged(self.text, maker: person) == self.text }

  package var urlPath: String { Self.pathPrefix + self.text }

  /// The id of the token's link.
  package var linkID: String { String(self.digest.description.prefix(12)) }

  var digest: Digest32 { Digest32(sha256: self.text.utf8) }

  /// Hashes a password slowly, on a thread of its own. The salt is the token, which the domain does not store.
  package func hash(ofPassword password: String) async throws -> [UInt8] {
    try await WorkerThread.run {
      Result<[UInt8], any Error> {
        try KDF.Insecure.PBKDF2.deriveKey(
          from: Array(password.utf8), salt: Array(self.text.utf8), using: .sha512, outputByteCount: Digest32.byteCount,
          rounds: Self.passwordRoundCount
        ).withUnsafeBytes { Array($0) }
      }
    }.get()
  }
}
