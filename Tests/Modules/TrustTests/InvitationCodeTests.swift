// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing
import Trust

@Suite("Invitation codes")
struct InvitationCodeTests {
  private static let alphabet = Array("0123456789ABCDEFGHJKMNPQRSTVWXYZ")

  private let code = InvitationCode()

  /// The code's characters without separators.
  private var symbols: [Character] { self.code.text.filter { $0 != "-" } }

  @Test(
    "A code can be typed in any case, with spaces or without, and with similar-looking letters")
  func typing() throws {
    let text = self.code.text
    #expect(text.wholeMatch(of: /([0-9A-HJKMNP-TV-Z]{4}-){3}[0-9A-HJKMNP-TV-Z]{5}/) != nil)
    let lookAlikes = text.replacing("0", with: "o").replacing("1", with: "l").replacing("V", with: "u")
    for typed in [
      text, text.lowercased(), text.replacing("-", with: ""), " \(text.replacing("-", with: "  ")) \n", lookAlikes,
      text.replacing("-", with: "–"),
    ] {
      #expect(try InvitationCode(parsing: typed) == self.code)
    }
  }

  @Test("A code always gives the same text and keys")
  func known() throws {
    let code = try #require(InvitationCode(secret: [0, 1, 2, 3, 4, 5, 6, 7, 8, 255]))
    #expect(code.text == "000G-40R4-0M30-E27Z7")
    #expect(try InvitationCode(parsing: code.text) == code)
    #expect(InvitationCode(secret: [1, 2, 3]) == nil)
    // Computed with Python's hashlib by the rules in the schema.
    let hex = { (bytes: [UInt8]) in bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined() }
    #expect(hex(code.id) == "9fe06e306e4037a559c5fef87ea9dab0")
    #expect(
      hex(code.proof(by: .joiner, of: Array("hello".utf8)))
        == "0cb176ed3cc2c011e41e8368e41f9dedca18d441d80a35cfcf725611a853e4e7")
  }

  @Test("A code with one wrong character or two swapped ones is refused")
  func mistakes() {
    let symbols = self.symbols
    for index in symbols.indices {
      for other in Self.alphabet where other != symbols[index] {
        var typed = symbols
        typed[index] = other
        #expect(throws: InvitationCode.Fault.mistyped) { try InvitationCode(parsing: String(typed)) }
      }
      for second in symbols.indices where symbols[second] != symbols[index] {
        var typed = symbols
        typed.swapAt(index, second)
        #expect(throws: InvitationCode.Fault.mistyped) { try InvitationCode(parsing: String(typed)) }
      }
    }
  }

  @Test("A code that is too short, too long, or has invalid characters is refused")
  func others() {
    let text = String(self.symbols)
    #expect(throws: InvitationCode.Fault.length(missing: 1)) { try InvitationCode(parsing: String(text.dropLast())) }
    #expect(throws: InvitationCode.Fault.length(missing: -1)) { try InvitationCode(parsing: text + "0") }
    #expect(throws: InvitationCode.Fault.length(missing: 17)) { try InvitationCode(parsing: "") }
    #expect(throws: InvitationCode.Fault.character("!")) { try InvitationCode(parsing: "!" + text) }
    #expect(throws: InvitationCode.Fault.self) { try InvitationCode(parsing: String(repeating: "0", count: 1 << 20)) }
  }

  @Test("Each new code is random")
  func random() {
    #expect(Set((0..<100).map { _ in InvitationCode() }).count == 100)
  }

  // MARK: Proofs

  @Test("A proof is valid only for the code and for one side's message")
  func proofs() {
    let (content, question) = ([1, 2, 3] as [UInt8], [4, 5] as [UInt8])
    let said = self.code.message(content, by: .inviter, answering: question)
    #expect(self.code.verifiedContent(of: said, by: .inviter, answering: question) == content)
    #expect(self.code.verifiedContent(of: said, by: .joiner, answering: question) == nil)
    #expect(self.code.verifiedContent(of: said, by: .inviter, answering: [4, 6]) == nil)
    #expect(self.code.verifiedContent(of: said, by: .inviter) == nil)
    #expect(InvitationCode().verifiedContent(of: said, by: .inviter, answering: question) == nil)
    let changed = InvitationMessage(content: [1, 2, 4], proof: said.proof)
    #expect(self.code.verifiedContent(of: changed, by: .inviter, answering: question) == nil)
    #expect(self.code.verifiedContent(of: .empty, by: .inviter, answering: question) == nil)
    let cut = InvitationMessage(content: content, proof: Array(said.proof.prefix(16)))
    #expect(self.code.verifiedContent(of: cut, by: .inviter, answering: question) == nil)
  }

  // MARK: With an address

  @Test("A ticket is a code and an address, whose default port can be omitted")
  func tickets() throws {
    for (typed, address) in [
      ("10.0.0.2", "10.0.0.2:7777"), ("10.0.0.2:80", "10.0.0.2:80"), (" home.example.org ", "home.example.org:7777"),
      ("fd00::1", "[fd00::1]:7777"), ("[fd00::1]", "[fd00::1]:7777"), ("[fd00::1]:80", "[fd00::1]:80"),
    ] {
      let ticket = try InvitationTicket(parsing: "\(self.code.text)@\(typed)")
      #expect(ticket.code == self.code)
      #expect(ticket.address.description == address)
      #expect(try InvitationTicket(parsing: ticket.description) == ticket)
    }
    let usual = InvitationTicket(self.code, at: try NetworkAddress(parsing: "10.0.0.2:7777"))
    #expect(usual.description == "\(self.code.text)@10.0.0.2")
  }

  @Test("An invalid ticket is refused with the exact reason")
  func brokenTickets() {
    let text = self.code.text
    #expect(throws: InvitationTicket.Fault.noAddress) { try InvitationTicket(parsing: text) }
    #expect(throws: InvitationTicket.Fault.noAddress) { try InvitationTicket(parsing: "\(text)@ ") }
    #expect(throws: InvitationTicket.Fault.address("a/b")) { try InvitationTicket(parsing: "\(text)@a/b") }
    #expect(throws: InvitationTicket.Fault.code(.length(missing: 17))) { try InvitationTicket(parsing: "") }
  }
}
