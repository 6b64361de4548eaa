// SPDX-License-Identifier: Apache-2.0

internal import Foundation
package import GRPCCore
package import Trust

/// Metadata that names the incarnation of a process's sector cluster in each answer.
///
/// Its value is the warrant that began the incarnation, so a process cannot claim an incarnation that does not exist.
/// Clients of all services can recognise answers of an earlier incarnation. The first incarnation has no warrant and no
/// header. For later ones, HTTP/2 header compression sends the value once per connection.
///
/// A directory that had a recovered cluster can get a new one, and can have gateways, which belong to no cluster. Their
/// answers have no warrant either, but must not look like those of former members. So they name the generation that the
/// process stores.
package enum IncarnationHeader {
  /// The value is the warrant's bytes in base64.
  package static let name = "blocktree-life"
  /// The metadata with the generation that a process without a warrant stores; 0 if it stores none. Members of the root
  /// cluster leave it out: their generation is always 1.
  package static let generationName = "blocktree-generation"
  /// The maximum length of a warrant's value.
  package static let characterCountMax = (RecoveryWarrant.byteCountMax + 2) / 3 * 4

  package static func text(_ warrant: RecoveryWarrant) -> String { Data(warrant.bytes).base64EncodedString() }

  /// For ``ServerCallHooks/answerMetadata``.
  ///
  /// - Parameter generation: the generation that the process stores; 0 if it stores none.
  package static func metadata(_ warrant: RecoveryWarrant?, generation: UInt64) -> Metadata {
    if let warrant { return [self.name: .string(self.text(warrant))] }
    return generation == 1 ? [:] : [self.generationName: "\(generation)"]
  }

  /// The value in the metadata; nil if there is none.
  package static func text(in metadata: Metadata) -> String? {
    for text in metadata[stringValues: self.name] { return text }
    return nil
  }

  /// The generation in the metadata; nil if there is none.
  package static func generation(in metadata: Metadata) -> UInt64? {
    for text in metadata[stringValues: self.generationName] { return UInt64(text) }
    return nil
  }

  /// - Throws: the reason why the warrant is not valid.
  package static func warrant(_ text: String, root: RootCertificate) throws(TrustError) -> RecoveryWarrant {
    guard text.utf8.count <= self.characterCountMax else { throw .tooLong }
    guard let bytes = Data(base64Encoded: text) else { throw .malformed }
    return try RecoveryWarrant(verifying: Array(bytes), root: root)
  }
}
