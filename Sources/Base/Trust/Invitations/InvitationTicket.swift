// SPDX-License-Identifier: Apache-2.0

/// An invitation's code with the address to use it at: `K7QM-4XRP-9WTN-2HVCT@10.0.0.2`.
package struct InvitationTicket: Hashable, Sendable, CustomStringConvertible {
  /// Why a text is not a ticket.
  package enum Fault: Error, Hashable, Sendable {
    case code(InvitationCode.Fault)
    /// The `@` or the address behind it is missing.
    case noAddress
    /// The text behind the `@` is not an address.
    case address(String)
  }

  /// The default port of processes, which tickets leave out.
  package static let defaultPort: UInt16 = 7777

  package let code: InvitationCode
  package let address: NetworkAddress

  package init(_ code: InvitationCode, at address: NetworkAddress) {
    self.code = code
    self.address = address
  }

  /// Parses typed text; spaces may stand anywhere.
  package init(parsing text: String) throws(Fault) {
    let parts = text.split(separator: "@", maxSplits: 1, omittingEmptySubsequences: false)
    do { self.code = try InvitationCode(parsing: String(parts[0])) } catch { throw .code(error) }
    guard parts.count > 1 else { throw .noAddress }
    let typed = String(parts[1].filter { !$0.isWhitespace })
    guard !typed.isEmpty else { throw .noAddress }
    let usual = ":\(Self.defaultPort)"
    // An IPv6 address needs no port, and then no brackets.
    let candidates = [typed, typed + usual, "[\(typed)]\(usual)"]
    guard let address = candidates.lazy.compactMap({ try? NetworkAddress(parsing: $0) }).first else {
      throw .address(typed)
    }
    self.address = address
  }

  package var description: String {
    let address = self.address.description
    let usual = ":\(Self.defaultPort)"
    return "\(self.code.text)@\(address.hasSuffix(usual) ? String(address.dropLast(usual.count)) : address)"
  }
}

extension InvitationTicket.Fault: CustomStringConvertible {
  /// The fault, explained for people.
  package var description: String {
    switch self {
    case .code(.length(let missing)):
      "this is too \(missing > 0 ? "short" : "long"): a code has \(InvitationCode.characterCount) characters"
    case .code(.character(let character)): "no code has the character '\(character)'"
    case .code(.mistyped): "a character of the code is mistyped: compare it with the one that is shown"
    case .noAddress: "the code must be followed by @ and an address"
    case .address(let text): "'\(text)' is not an address; \(NetworkAddress.advice(on: text))"
    }
  }
}
