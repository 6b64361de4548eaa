// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials
internal import NIOCore
internal import NIOSSL
internal import Support
package import Trust

/// The trusted root and the identity of this process, for TLS.
///
/// TLS 1.3 only, for HTTP/2. A server always shows a certificate. A client shows one too, unless this process has none;
/// then it is anonymous. Each side verifies the other's chain against the root of the domain, only by `ChainVerifier`:
/// without host names and the system store.
///
/// The identity can be replaced while connections are open: new handshakes use the new one.
package final class TransportSecurity: Sendable {
  /// A certificate chain, leaf first, and the key of its leaf.
  package struct Identity: Sendable {
    package let chain: CertificateChain
    package let key: SigningKey

    package init(chain: CertificateChain, key: SigningKey) {
      self.chain = chain
      self.key = key
    }
  }

  /// Called for each peer whose chain has been verified; false refuses the handshake. Used to refuse revoked keys. It
  /// runs on an event loop, so it must answer from memory.
  package typealias Admission = @Sendable (VerifiedCredential) -> Bool

  private struct Contexts: Sendable {
    var server: NIOSSLContext?
    var client: NIOSSLContext
    var clientConfiguration: TLSConfiguration
  }

  /// The ALPN name of HTTP/2 with swapped roles; see ``ExposingConnection``.
  static let reverseProtocolName: String = "blocktree-reverse"
  /// How long the side that serves calls waits for the peer's close notification. Its last answers may be in transit.
  private static let servingShutdownTimeout: TimeAmount = .seconds(1)

  /// The present time, for the validity of certificates.
  let now: @Sendable () -> Date
  /// The number of this side's ``NodeProtocol``.
  let protocolNumber: Int
  private let verifier: ChainVerifier
  private let admits: Admission
  private let contexts: Mutex<Contexts>
  private let resumableChains: Mutex<ResumableChains>

  /// Throws `ConnectionError.unusableIdentity` when TLS cannot use the key or the certificates.
  package init(
    root: RootCertificate, identity: Identity?, admits: @escaping Admission = { _ in true },
    protocolNumber: Int = NodeProtocol.current, now: @escaping @Sendable () -> Date = { .now }
  ) throws(ConnectionError) {
    self.protocolNumber = protocolNumber
    self.now = now
    self.verifier = ChainVerifier(root: root)
    self.admits = admits
    self.contexts = Mutex(try Self.makeContexts(identity, protocolNumber))
    self.resumableChains = Mutex(ResumableChains())
  }

  /// Uses another certificate for new handshakes. Open connections keep the former one until it expires.
  ///
  /// Throws `ConnectionError.unusableIdentity`, and changes nothing then.
  package func replaceIdentity(_ identity: Identity) throws(ConnectionError) {
    let contexts = try Self.makeContexts(identity, self.protocolNumber)
    self.contexts.withLock { $0 = contexts }
  }

  func serverContext() throws(ConnectionError) -> NIOSSLContext {
    guard let context = self.contexts.withLock({ $0.server }) else { throw .noIdentity }
    return context
  }

  var clientContext: NIOSSLContext { self.contexts.withLock { $0.client } }

  /// Makes the context of a client that wants to serve calls.
  func makeReverseClientContext() throws -> NIOSSLContext {
    var configuration = self.contexts.withLock { $0.clientConfiguration }
    configuration.applicationProtocols = [Self.reverseProtocolName]
    configuration.shutdownTimeout = Self.servingShutdownTimeout
    return try NIOSSLContext(configuration: configuration)
  }

  // MARK: Verification

  /// Verifies the chain of a peer. The peer's own certificate comes first.
  func verify(_ certificates: [NIOSSLCertificate]) throws(ConnectionError) -> VerifiedCredential {
    do {
      let chain = try CertificateChain(certificates.map { try $0.toDERBytes() })
      let credential = try self.verify(chain)
      if let leaf = certificates.first { self.resumableChains.withLock { $0.insert(chain, for: leaf) } }
      return credential
    } catch let error as ConnectionError {
      throw error
    } catch let error as TrustError {
      throw .untrustedPeer(error)
    } catch {
      throw .untrustedPeer(.malformed)
    }
  }

  /// Verifies the peer of a resumed session. TLS does not send its certificates again, so this uses the chain from the
  /// beginning of the session. It verifies the chain again, because it may have expired.
  func verifyResumed(_ leaf: NIOSSLCertificate) throws(ConnectionError) -> VerifiedCredential {
    guard let chain = self.resumableChains.withLock({ $0[leaf] }) else {
      throw .handshakeFailed("the resumed session is too old")
    }
    return try self.verify(chain)
  }

  private func verify(_ chain: CertificateChain) throws(ConnectionError) -> VerifiedCredential {
    let credential: VerifiedCredential
    do {
      credential = try self.verifier.verify(chain, at: self.now())
    } catch {
      throw .untrustedPeer(error)
    }
    guard self.admits(credential) else { throw .peerNotAdmitted(credential.path) }
    return credential
  }

  // MARK: Contexts

  private static func makeContexts(_ identity: Identity?, _ protocolNumber: Int) throws(ConnectionError) -> Contexts {
    do {
      let chain = try identity?.chain.certificates.map {
        NIOSSLCertificateSource.certificate(try NIOSSLCertificate(bytes: $0, format: .der))
      }
      let key = try identity.map {
        NIOSSLPrivateKeySource.privateKey(try NIOSSLPrivateKey(bytes: $0.key.derRepresentation, format: .der))
      }
      var client = TLSConfiguration.makeClientConfiguration()
      self.harden(&client)
      client.applicationProtocols = Set([protocolNumber, NodeProtocol.unannounced]).sorted().map(NodeProtocol.alpnName)
      client.certificateVerification = .noHostnameVerification
      client.certificateChain = chain ?? []
      client.privateKey = key
      // A caller has got or given up all answers when it closes, so it does not wait for the peer's close notification.
      client.shutdownTimeout = .zero
      guard let chain, let key else {
        return Contexts(server: nil, client: try NIOSSLContext(configuration: client), clientConfiguration: client)
      }

      var server = TLSConfiguration.makeServerConfiguration(certificateChain: chain, privateKey: key)
      self.harden(&server)
      server.shutdownTimeout = self.servingShutdownTimeout
      server.applicationProtocols = NodeProtocol.alpnNames(upTo: protocolNumber) + [self.reverseProtocolName]
      // A client may be anonymous and show no certificate. If it shows one, the certificate must be valid.
      server.certificateVerification = .optionalVerification
      return Contexts(
        server: try NIOSSLContext(configuration: server), client: try NIOSSLContext(configuration: client),
        clientConfiguration: client)
    } catch {
      throw .unusableIdentity(ReadableErrorText.of(error))
    }
  }

  private static func harden(_ configuration: inout TLSConfiguration) {
    configuration.minimumTLSVersion = .tlsv13
    configuration.maximumTLSVersion = .tlsv13
    // Our own callback verifies certificates. The empty store makes verification fail if the callback is ever not
    // called.
    configuration.trustRoots = .certificates([])
  }
}

/// The chains of peers that may resume a TLS session. The number is limited; the oldest is removed first.
private struct ResumableChains {
  private static let countMax = 4096

  private var chains: [NIOSSLCertificate: CertificateChain] = [:]
  private var insertionOrder: [NIOSSLCertificate] = []
  private var replacementIndex = 0

  subscript(leaf: NIOSSLCertificate) -> CertificateChain? { self.chains[leaf] }

  mutating func insert(_ chain: CertificateChain, for leaf: NIOSSLCertificate) {
    guard self.chains.updateValue(chain, forKey: leaf) == nil else { return }
    if self.insertionOrder.count < Self.countMax {
      self.insertionOrder.append(leaf)
    } else {
      self.chains[self.insertionOrder[self.replacementIndex]] = nil
      self.insertionOrder[self.replacementIndex] = leaf
      self.replacementIndex = (self.replacementIndex + 1) % Self.countMax
    }
  }
}

/// The verification of one connection's peer. Belongs to the connection's event loop.
final class PeerVerification {
  private let security: TransportSecurity
  private let accepts: (VerifiedCredential) throws(ConnectionError) -> Void
  private var verdict: Result<VerifiedCredential, ConnectionError>?

  /// - Parameter accepts: An additional check of the peer, which throws if the peer fails it.
  init(
    _ security: TransportSecurity, accepts: @escaping (VerifiedCredential) throws(ConnectionError) -> Void = { _ in }
  ) {
    self.security = security
    self.accepts = accepts
  }

  /// The reason why the peer was refused; nil if it was not.
  var refusal: ConnectionError? {
    if case .failure(let error)? = self.verdict { error } else { nil }
  }

  /// The callback for NIOSSL, called with the certificates of the peer if it has shown any.
  func callback(_ certificates: [NIOSSLCertificate], _ promise: EventLoopPromise<NIOSSLVerificationResult>) {
    self.recordVerdict { () throws(ConnectionError) in try self.security.verify(certificates) }
    promise.succeed(self.refusal == nil ? .certificateVerified : .failed)
  }

  /// Returns the verified peer after the handshake; nil when it is anonymous.
  ///
  /// - Parameter leaf: The peer's certificate as known to TLS. If the callback has not seen it, the session was
  ///   resumed. Without this check, the peer would count as anonymous or, worse, as verified.
  func verifiedPeer(leaf: NIOSSLCertificate?) throws(ConnectionError) -> VerifiedCredential? {
    guard let leaf else {
      guard self.verdict == nil else { throw .handshakeFailed("the peer's certificate is gone") }
      return nil
    }
    if self.verdict == nil {
      self.recordVerdict { () throws(ConnectionError) in try self.security.verifyResumed(leaf) }
    }
    return try self.verdict?.get()
  }

  private func recordVerdict(_ verify: () throws(ConnectionError) -> VerifiedCredential) {
    do throws(ConnectionError) {
      let credential = try verify()
      try self.accepts(credential)
      self.verdict = .success(credential)
    } catch {
      self.verdict = .failure(error)
    }
  }
}
