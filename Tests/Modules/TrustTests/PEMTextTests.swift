// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing
import Trust

@Suite("Keys and requests that were copied through mail and editors")
struct PEMTextTests {
  private let keys = PrincipalKeys()

  @Test("Quoted, joined and retyped blocks are read")
  func mailed() throws {
    let request = try CredentialRequest(keys: self.keys, issuedAtMilliseconds: 1)
    let changes: [(String) -> String] = [
      { "> > " + $0.replacing("\n", with: "\r\n> > ") }, { $0.replacing("\n", with: " > ") },
      { $0.replacing(" ", with: "\u{a0}") }, { $0.replacing("--", with: "\u{2014}") },
      { $0.replacing("-----", with: "\u{2013}") }, { $0.replacing("A", with: "A\u{200b}") },
      { "Hi - BEGIN here:\n\($0)\n-- \nAnn\n> \($0)" },
      { "-----BEGIN PGP SIGNED MESSAGE-----\nHash: SHA256\n\n- " + $0.replacing("\n-", with: "\n- -") },
    ]
    for change in changes {
      #expect(try CredentialRequest(pemRepresentation: change(request.pemRepresentation)) == request)
      let read = try PrincipalKeys(pemRepresentation: change(self.keys.pemRepresentation))
      #expect(read.pemRepresentation == self.keys.pemRepresentation)
    }
  }

  @Test("A refusal names its cause")
  func faults() throws {
    let text = try CredentialRequest(keys: self.keys, issuedAtMilliseconds: 1).pemRepresentation
    let other = try CredentialRequest(keys: PrincipalKeys(), issuedAtMilliseconds: 1).pemRepresentation
    func without(_ line: Int, _ text: String) -> String {
      text.split(separator: "\n").enumerated().filter { $0.offset != line }.map(\.element).joined(separator: "\n")
    }
    let last = text.split(separator: "\n").count - 1
    let cases: [(String, PEMFault)] =
      [
        ("hello", .missing(.request, found: nil)),
        (PEMLabel.joinPackage.block([1]), .missing(.request, found: .joinPackage)),
        (without(0, text), .lacksLine("BEGIN", .request)), (without(last, text), .lacksLine("END", .request)),
        (text + other, .several(.request)), (String(repeating: "-", count: PEMText.byteCountMax + 1), .tooLarge),
      ] + (1..<last).map { (without($0, text), PEMFault.damaged(.request)) }
    for (text, fault) in cases { #expect(throws: fault) { try CredentialRequest(pemRepresentation: text) } }
    #expect(throws: PEMFault.damaged(.signingKey)) {
      try PrincipalKeys(pemRepresentation: without(2, self.keys.pemRepresentation))
    }
  }

  @Test("Keys in one line or in UTF-16 are read")
  func forms() throws {
    let original = PrincipalKeys().pemRepresentation
    for lineEnd in ["\r\n", " ", ""] {
      for encoding: String.Encoding in [.utf8, .utf16LittleEndian, .utf16BigEndian] {
        let bytes = try #require(("\u{feff}" + original.replacing("\n", with: lineEnd)).data(using: encoding))
        let text = try #require(SavedText.decoded(Array(bytes)))
        #expect(try PrincipalKeys(pemRepresentation: text).pemRepresentation == original)
      }
    }
    #expect(SavedText.decoded([0xff, 0xfe, 0x41]) == nil)
  }
}
