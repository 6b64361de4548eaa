// SPDX-License-Identifier: Apache-2.0

/// Identifies one incarnation of one cluster. Two restores of one backup have the same number, but other warrants.
package struct IncarnationID: Hashable, Sendable {
  package let generation: UInt64
  /// From 1.
  package let number: UInt64
  /// ``RecoveryWarrant/id``; zero in the first incarnation.
  package let warrant: Digest32

  /// - Parameter warrant: the latest one of this generation; nil in the first incarnation.
  package init(generation: UInt64, warrant: RecoveryWarrant?) {
    (self.generation, self.number, self.warrant) = (generation, warrant?.incarnation ?? 1, warrant?.id ?? .zero)
  }

  init(from reader: inout CanonicalReader) throws(TrustError) {
    self.generation = try reader.integer()
    self.number = try reader.integer()
    self.warrant = try reader.digest()
    guard self.generation > 0, self.number > 0, (self.number == 1) == (self.warrant == .zero) else { throw .malformed }
  }

  func write(to writer: inout CanonicalWriter) {
    writer.write(self.generation)
    writer.write(self.number)
    writer.write(self.warrant)
  }

  /// Whether `present` is this incarnation, or can have followed it.
  package func leads(to present: IncarnationID) -> Bool {
    self == present || (self.generation == present.generation && self.number < present.number)
  }
}
