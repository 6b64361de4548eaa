// SPDX-License-Identifier: Apache-2.0

/// The purpose of a signature. It is part of the signed message, so a signature made for one purpose cannot be used for
/// another. The raw values are in signed messages and never change.
package enum SigningPurpose: String, Hashable, Sendable, CaseIterable {
  /// The content part of an inode record.
  case contentPart = "content part"
  /// The attributes part of an inode record, with the access list and readcaps.
  case attributesPart = "attributes part"
  /// The links part of an inode record.
  case linksPart = "links part"
  /// A cluster's acceptance of a record.
  case acceptance = "acceptance"
  /// An authority's part of a credential file.
  case credentialClaims = "credential marks"
  /// A process's own part of its credential file.
  case credentialAddresses = "credential addresses"
  /// A request for a certificate.
  case credentialRequest = "credential request"
  /// A leader's statement about a commit's durability.
  case receipt = "receipt"
  /// A warrant that lets one member begin the next incarnation of a cluster that has lost its majority.
  case recoveryWarrant = "recovery warrant"
  /// A principal's request for a connection to a process that it cannot dial.
  case connectionOffer = "connection offer"
  /// A process's statement about a file that a principal has open there.
  case openFile = "open file"
  /// The root principal's order to make a credential the owner of the root directory.
  case ownerRecovery = "owner recovery"
  /// A revocation of a node, or a reset of the authorities.
  case trustStatement = "trust statement"
}
