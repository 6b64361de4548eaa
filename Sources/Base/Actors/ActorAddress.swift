// SPDX-License-Identifier: Apache-2.0

internal import Support

/// The address of one actor of any process. As text: `/site-b/nas1@5f1c0e9b22d1a7c4.42`.
package struct ActorAddress: Hashable, Sendable, CustomStringConvertible {
  /// The process's path: 1 to `ActorLimits.processPathByteCountMax` bytes. This module does not interpret it.
  package let processPath: String
  /// Identifies one start of that process. Never zero.
  package let runID: UInt64
  /// The actor's number, unique within one start of its process. Never zero.
  package let number: UInt64

  /// - Throws: `AddressError`.
  package init(process: String, incarnation: UInt64, number: UInt64) throws(AddressError) {
    guard (1...ActorLimits.processPathByteCountMax).contains(process.utf8.count) else { throw .pathLength }
    guard incarnation != 0, number != 0 else { throw .malformed }
    self.init(trusted: process, incarnation: incarnation, number: number)
  }

  init(trusted process: String, incarnation: UInt64, number: UInt64) {
    self.processPath = process
    self.runID = incarnation
    self.number = number
  }

  package var description: String { "\(self.processPath)@\(Hex.text(of: self.runID)).\(self.number)" }

  /// Parses the text form. Only the exact spelling of `description` is accepted.
  ///
  /// - Throws: `AddressError`.
  package init(parsing text: String) throws(AddressError) {
    // After the path come `@`, 16 digits, `.` and up to 20 digits.
    guard text.utf8.count <= ActorLimits.processPathByteCountMax + 38 else { throw .pathLength }
    // The last `@`: a path may contain others.
    guard let at = text.utf8.lastIndex(of: UInt8(ascii: "@")) else { throw .malformed }
    let rest = text.utf8[text.utf8.index(after: at)...]
    guard let dot = rest.firstIndex(of: UInt8(ascii: ".")) else { throw .malformed }
    guard let incarnation = UInt64(Substring(rest[..<dot]), radix: 16),
      let number = UInt64(Substring(rest[rest.index(after: dot)...]))
    else { throw .malformed }
    try self.init(process: String(text[..<at]), incarnation: incarnation, number: number)
    // Reject other spellings: signs, leading zeros, capitals.
    guard self.description == text else { throw .malformed }
  }
}

/// Why a value is not a valid address.
package enum AddressError: Error, Hashable, Sendable {
  /// The path is empty or too long.
  case pathLength
  /// The text does not have the form of an address.
  case malformed
}
