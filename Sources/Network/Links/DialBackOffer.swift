// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials
internal import Support
package import Transport
package import Trust

/// A principal's request to be dialled by a process that it cannot dial itself. It is sent with a signature, as a
/// ``SignedOffer``.
package struct DialBackOffer: Hashable, Sendable {
  /// The process that should dial.
  package let target: TreePath
  /// The first bytes of the connection to the principal. They also make every offer unique.
  package let token: LinkToken
  /// Milliseconds since 1970, by the signer's clock.
  package let expiresAtMilliseconds: UInt64
  /// The addresses where the principal accepts connections; empty when it can only meet the target at a relay.
  package let addresses: [NetworkAddress]

  package init(
    to target: TreePath, token: LinkToken, at addresses: [NetworkAddress], nowMilliseconds: UInt64
  ) {
    self.target = target
    self.token = token
    self.addresses = Array(addresses.prefix(LinkLimits.offeredAddressCountMax))
    self.expiresAtMilliseconds = nowMilliseconds + UInt64(LinkLimits.dialBackOfferLifetime.wholeMilliseconds)
  }

  /// `CanonicalWriter`'s encoding, version 1, of: target (text), token, time of expiry, addresses.
  package var bytes: [UInt8] {
    var writer = CanonicalWriter(label: Self.label)
    writer.write(self.target.description)
    writer.write(bytes: self.token.bytes)
    writer.write(self.expiresAtMilliseconds)
    writer.write(count: self.addresses.count)
    for address in self.addresses { writer.write(address.description) }
    return writer.bytes
  }

  package init(bytes: [UInt8]) throws(TrustError) {
    var reader = try CanonicalReader(bytes, label: Self.label)
    guard let target = try? TreePath(parsing: reader.text(byteCountMax: TreePath.byteCountMax)) else {
      throw .malformed
    }
    self.target = target
    guard let token = LinkToken(bytes: try reader.bytes(countMax: LinkToken.byteCount)) else { throw .malformed }
    self.token = token
    self.expiresAtMilliseconds = try reader.integer()
    var addresses: [NetworkAddress] = []
    for _ in 0..<(try reader.count(max: LinkLimits.offeredAddressCountMax)) {
      addresses.append(try NetworkAddress(parsing: reader.text(byteCountMax: NetworkAddress.byteCountMax)))
    }
    self.addresses = addresses
    try reader.requireAtEnd()
  }

  private static let label = "blocktree/connection-offer"
}

/// An offer with the signature and certificates of its principal.
package struct SignedOffer: Hashable, Sendable {
  package let offer: DialBackOffer
  package let chain: CertificateChain
  package let signature: BatchSignature

  package init(_ offer: DialBackOffer, chain: CertificateChain, key: SigningKey) throws(TrustError) {
    self.offer = offer
    self.chain = chain
    self.signature = try key.sign(Digest32(sha256: offer.bytes), purpose: .connectionOffer)
  }

  package init(_ offer: DialBackOffer, chain: CertificateChain, signature: BatchSignature) {
    self.offer = offer
    self.chain = chain
    self.signature = signature
  }

  /// Returns the principal that made the offer, after verifying the signature.
  package func signer(_ verifier: ChainVerifier, at time: Date) throws(LinkError) -> VerifiedCredential {
    guard let credential = try? verifier.verify(self.chain, at: time),
      self.signature.isValid(
        digest: Digest32(sha256: self.offer.bytes), purpose: .connectionOffer, key: credential.verifyingKey,
        cache: nil)
    else { throw .refused(.forged) }
    return credential
  }
}

/// The offers that a process has accepted. It refuses offers that are repeated, expired, or made for another process.
package struct AcceptedOffers: Sendable {
  private let ownPath: TreePath
  /// The accepted offers by token, with the time when each can be forgotten.
  private var offersByToken: [LinkToken: (end: UInt64, principal: TreePath?)] = [:]
  /// The number of remembered offers of each principal.
  private var countsByPrincipal: [TreePath?: Int] = [:]

  package init(of process: TreePath) {
    self.ownPath = process
  }

  /// Accepts an offer whose signature was verified.
  ///
  /// - Parameters:
  ///   - principal: the signer. Principals share the room for offers.
  ///   - mayUseReserve: whether the principal may use the reserved part of that room.
  package mutating func accept(
    _ offer: DialBackOffer, from principal: TreePath? = nil, mayUseReserve: Bool = false, nowMilliseconds now: UInt64
  ) throws(LinkError) {
    guard offer.target == self.ownPath else { throw .refused(.otherTarget) }
    let skew = UInt64(LinkLimits.clockSkew.wholeMilliseconds)
    let lifetime = UInt64(LinkLimits.dialBackOfferLifetime.wholeMilliseconds)
    guard offer.expiresAtMilliseconds <= now + skew + lifetime else { throw .refused(.expired) }
    let end = offer.expiresAtMilliseconds + skew
    guard now <= end else { throw .refused(.expired) }
    guard self.offersByToken[offer.token] == nil else { throw .refused(.replayed) }
    if !self.hasRoom(for: principal, mayUseReserve) {
      self.offersByToken = self.offersByToken.filter { now <= $0.value.end }
      self.countsByPrincipal = self.offersByToken.values.reduce(into: [:]) { $0[$1.principal, default: 0] += 1 }
      guard self.hasRoom(for: principal, mayUseReserve) else { throw .refused(.busy) }
    }
    self.offersByToken[offer.token] = (end, principal)
    self.countsByPrincipal[principal, default: 0] += 1
  }

  /// Returns whether another offer can be remembered. An offer without a known principal may use the whole limit.
  private func hasRoom(for principal: TreePath?, _ mayUseReserve: Bool) -> Bool {
    let mayUseReserve = mayUseReserve || principal == nil
    return FairShare(limit: LinkLimits.rememberedOfferCountMax)
      .allows(
        own: self.countsByPrincipal[principal, default: 0], used: self.offersByToken.count, mayUseReserve: mayUseReserve
      )
  }
}
