// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing
import Trust

@Suite("Key files")
struct KeyFileTests {
  let directory: Scratch
  let file: String
  let keys = PrincipalKeys()

  init() throws {
    self.directory = try Scratch()
    self.file = self.directory.path + "/key"
  }

  private func mode() throws -> Int? {
    try FileManager.default.attributesOfItem(atPath: self.file)[.posixPermissions] as? Int
  }

  @Test("A key file returns its keys, has mode 0600, and leaves no other files")
  func roundTrip() throws {
    try KeyFile.create(self.keys, at: self.file)
    let loaded = try KeyFile.load(from: self.file)
    #expect(loaded.signing.verifyingKey == self.keys.signing.verifyingKey)
    #expect(loaded.agreement.publicKey == self.keys.agreement.publicKey)
    #expect(try self.mode() == 0o600)
    #expect(try FileManager.default.contentsOfDirectory(atPath: self.directory.path) == ["key"])
  }

  @Test("A root key is read with any mode and from a pipe, and never replaces a file")
  func rootKey() throws {
    try RootKeyFile.create(self.keys, at: self.file)
    #expect(try self.mode() == 0o600)
    #expect(throws: KeyFileError.alreadyExists) { try RootKeyFile.create(PrincipalKeys(), at: self.file) }
    try FileManager.default.setAttributes([.posixPermissions: 0o777], ofItemAtPath: self.file)
    let pipe = Pipe()
    try pipe.fileHandleForWriting.write(contentsOf: Data(contentsOf: URL(filePath: self.file)))
    try pipe.fileHandleForWriting.close()
    let piped = "/dev/fd/\(pipe.fileHandleForReading.fileDescriptor)"
    for path in [self.file, piped, piped] {
      #expect(try RootKeyFile.load(from: path).signing.verifyingKey == self.keys.signing.verifyingKey)
    }
    try pipe.fileHandleForReading.close()
  }

  @Test("An existing file is never overwritten, nor the target of a link")
  func exists() throws {
    try KeyFile.create(self.keys, at: self.file)
    #expect(throws: KeyFileError.alreadyExists) { try KeyFile.create(PrincipalKeys(), at: self.file) }
    let loaded = try KeyFile.load(from: self.file)
    #expect(loaded.signing.verifyingKey == self.keys.signing.verifyingKey)
    let dangling = self.directory.path + "/dangling"
    try FileManager.default.createSymbolicLink(atPath: dangling, withDestinationPath: self.directory.path + "/target")
    #expect(throws: KeyFileError.alreadyExists) { try KeyFile.create(self.keys, at: dangling) }
    #expect(try FileManager.default.contentsOfDirectory(atPath: self.directory.path).sorted() == ["dangling", "key"])
  }

  @Test(
    "A key file that other users can access is refused", arguments: [0o640, 0o604, 0o660, 0o710, 0o601, 0o4600, 0o644])
  func tooOpen(mode: Int) throws {
    try KeyFile.create(self.keys, at: self.file)
    try FileManager.default.setAttributes([.posixPermissions: mode], ofItemAtPath: self.file)
    #expect(throws: KeyFileError.tooOpen(mode: UInt16(mode))) { try KeyFile.load(from: self.file) }
  }

  @Test("A mode stricter than 0600 is accepted")
  func narrower() throws {
    try KeyFile.create(self.keys, at: self.file)
    try FileManager.default.setAttributes([.posixPermissions: 0o400], ofItemAtPath: self.file)
    #expect(throws: Never.self) { try KeyFile.load(from: self.file) }
  }

  @Test("A key file of another user is refused", .needs("root"))
  func foreignOwner() throws {
    try KeyFile.create(self.keys, at: self.file)
    #expect(chown(self.file, 65534, 65534) == 0)
    #expect(throws: KeyFileError.foreignOwner) { try KeyFile.load(from: self.file) }
  }

  @Test("A key file must be a regular file of limited size with two keys")
  func others() throws {
    #expect(throws: KeyFileError.notFound) { try KeyFile.load(from: self.file) }
    #expect(throws: KeyFileError.notRegularFile) { try KeyFile.load(from: self.directory.path) }
    #expect(throws: KeyFileError.notFound) { try KeyFile.create(self.keys, at: self.directory.path + "/none/key") }
    let pipe = self.directory.path + "/pipe"
    #expect(mkfifo(pipe, 0o600) == 0)
    #expect(throws: KeyFileError.notRegularFile) { try KeyFile.load(from: pipe) }
    let text = self.keys.pemRepresentation
    let half = String(text[..<(text.range(of: "-----BEGIN BLOCKTREE")?.lowerBound ?? text.endIndex)])
    let wrong: [(String, KeyFileError)] = [
      ("", .invalidText(.missing(.signingKey, found: nil))),
      (half, .invalidText(.missing(.agreementKey, found: .signingKey))),
      (text + PrincipalKeys().pemRepresentation, .invalidText(.several(.signingKey))),
      (String(repeating: "x", count: 20_000), .malformed),
      (text.replacing("BEGIN PRIVATE", with: "BEGIN PUBLIC"), .invalidText(.lacksLine("BEGIN", .signingKey))),
    ]
    for (index, (content, error)) in wrong.enumerated() {
      let file = self.directory.path + "/wrong\(index)"
      #expect(
        FileManager.default.createFile(
          atPath: file, contents: Data(content.utf8), attributes: [.posixPermissions: 0o600]))
      #expect(throws: error) { try KeyFile.load(from: file) }
    }
  }
}

@Suite("Keys")
struct SigningKeyTests {
  @Test("Encoding and decoding preserves keys")
  func roundTrip() throws {
    let keys = PrincipalKeys()
    #expect(try SigningKey(derRepresentation: keys.signing.derRepresentation).verifyingKey == keys.signing.verifyingKey)
    let verifying = keys.signing.verifyingKey
    #expect(try VerifyingKey(x963Representation: verifying.x963Representation) == verifying)
    let agreement = keys.agreement.publicKey
    #expect(try AgreementPublicKey(x963Representation: agreement.x963Representation) == agreement)
    #expect(try AgreementPrivateKey(derRepresentation: keys.agreement.derRepresentation).publicKey == agreement)
    let parsed = try PrincipalKeys(pemRepresentation: keys.pemRepresentation)
    #expect(parsed.signing.verifyingKey == verifying && parsed.agreement.publicKey == agreement)
  }

  @Test("Points that are not on the curve are refused")
  func invalid() {
    #expect(throws: TrustError.malformed) {
      try VerifyingKey(x963Representation: [4] + [UInt8](repeating: 1, count: 64))
    }
    #expect(throws: TrustError.malformed) { try VerifyingKey(x963Representation: []) }
    #expect(throws: TrustError.malformed) {
      try AgreementPublicKey(x963Representation: [4] + [UInt8](repeating: 1, count: 64))
    }
    #expect(throws: TrustError.malformed) { try SigningKey(derRepresentation: [1, 2, 3]) }
  }
}
