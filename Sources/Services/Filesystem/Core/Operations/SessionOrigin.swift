// SPDX-License-Identifier: Apache-2.0

internal import Inodes

/// Marks a session's id with the cluster in which it was opened. Only that cluster has all its results and claims.
///
/// A gateway changes its cluster when its directory is delegated or drained. The new cluster may know the session from
/// a single change, and would take the retry of any other operation for a new one.
///
/// An id is 8 random bytes, a constant, and 4 bytes of the generation. Stored sessions can have random ids instead.
enum SessionOrigin {
  private static let constant: [UInt8] = Array("btso".utf8)

  static func newSession(in generation: Generation) -> [UInt8] {
    withUnsafeBytes(of: UInt64.random(in: .min ... .max), Array.init) + Self.constant + Self.mark(of: generation)
  }

  static func isOpenedElsewhere(_ session: [UInt8], than generation: Generation) -> Bool {
    session.dropFirst(8).starts(with: Self.constant) && !session.suffix(4).elementsEqual(Self.mark(of: generation))
  }

  private static func mark(of generation: Generation) -> [UInt8] {
    let folded: UInt32 = UInt32(truncatingIfNeeded: generation.rawValue ^ generation.rawValue >> 32)
    return withUnsafeBytes(of: folded.bigEndian, Array.init)
  }
}
