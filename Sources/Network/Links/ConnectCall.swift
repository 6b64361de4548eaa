// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// The contents of a `ConnectRequest`.
struct ConnectCall: Sendable {
  /// A relay where the caller and the target can meet.
  struct TunnelRelay: Sendable {
    var process: TreePath
    var addresses: [NetworkAddress]
    var token: LinkToken
  }

  var signed: SignedOffer
  var relay: TunnelRelay?
  var forwardCount = 0

  init(_ signed: SignedOffer) {
    self.signed = signed
  }

  init(_ message: Blocktree_V1_ConnectRequest) throws(LinkError) {
    guard message.offer.count <= LinkLimits.encodedOfferByteCountMax,
      let offer = try? DialBackOffer(bytes: Array(message.offer))
    else { throw .invalid(field: "offer") }
    guard message.signature.count <= LinkLimits.signatureByteCountMax,
      let signature = try? BatchSignature(bytes: Array(message.signature))
    else { throw .invalid(field: "signature") }
    guard message.certificates.count <= CertificateChain.countMax,
      let chain = try? CertificateChain(message.certificates.map { Array($0) })
    else { throw .invalid(field: "certificates") }
    guard message.hops <= UInt32(LinkLimits.hopCountMax) else { throw .invalid(field: "hops") }
    self.signed = SignedOffer(offer, chain: chain, signature: signature)
    self.forwardCount = Int(message.hops)
    if message.hasRelay { self.relay = try TunnelRelay(message.relay) }
  }

  var message: Blocktree_V1_ConnectRequest {
    .with {
      $0.offer = Data(self.signed.offer.bytes)
      $0.signature = Data(self.signed.signature.bytes)
      $0.certificates = self.signed.chain.certificates.map { Data($0) }
      $0.hops = UInt32(clamping: self.forwardCount)
      if let relay { $0.relay = relay.message }
    }
  }
}

extension ConnectCall.TunnelRelay {
  init(_ message: Blocktree_V1_Relay) throws(LinkError) {
    guard let process = try? TreePath(parsing: message.process), message.addresses.count <= NetworkAddress.countMax,
      let addresses = try? message.addresses.map({ try NetworkAddress(parsing: $0) }),
      let token = LinkToken(bytes: Array(message.token.prefix(LinkToken.byteCount + 1)))
    else { throw .invalid(field: "relay") }
    self.init(process: process, addresses: addresses, token: token)
  }

  var message: Blocktree_V1_Relay {
    .with {
      $0.process = self.process.description
      $0.addresses = self.addresses.map(\.description)
      $0.token = Data(self.token.bytes)
    }
  }
}
