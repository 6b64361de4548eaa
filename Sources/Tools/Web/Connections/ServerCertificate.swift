// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HummingbirdCore
internal import HummingbirdTLS
internal import Logging
internal import NIOCore
internal import NIOSSL
private import Support
internal import Trees
internal import Trust

/// The certificate for HTTPS, from two PEM files that can be replaced while the server runs.
final class ServerCertificate: Sendable {
  /// Adds no handlers, so that TLS can be set up independently of HTTP.
  private struct BareChannel: ServerChildChannel {
    struct Value: ServerChildChannelValue { let channel: any Channel }

    func setup(channel: any Channel, logger: Logger) -> EventLoopFuture<Value> {
      channel.eventLoop.makeSucceededFuture(Value(channel: channel))
    }

    func handle(value: Value, logger: Logger) async {}
  }

  private struct Loaded {
    let fileDigest: Digest32
    let certificateDigest: Digest32
    let tls: TLSChannel<BareChannel>
    let validFrom: Timestamp
    let validUntil: Timestamp

    func dateProblem(at now: Timestamp) -> String? {
      if now > self.validUntil { return "the certificate expired at \(Format.time(self.validUntil)); renew it" }
      guard now < self.validFrom else { return nil }
      return "the certificate is not valid before \(Format.time(self.validFrom)); check this machine's clock"
    }
  }

  let chainPath: String
  private let keyPath: String
  private let loaded: Mutex<Loaded>

  /// Blocks the thread.
  init(chainPath: String, keyPath: String) throws {
    (self.chainPath, self.keyPath) = (chainPath, keyPath)
    self.loaded = Mutex(try Self.load(chainPath, keyPath, former: nil))
  }

  /// The SHA-256 digest of the certificate, as browsers show it.
  var fingerprint: String {
    self.loaded.withLock { $0.certificateDigest }.bytes.map { Hex.text(of: $0, uppercase: true) }.joined(separator: ":")
  }

  /// Why clients refuse the certificate in use at this time; nil while it is valid.
  func dateProblem(at now: Timestamp) -> String? { self.loaded.withLock { $0 }.dateProblem(at: now) }

  /// Reads the files again for new connections. After an error, the former certificate stays in use. Blocks the thread.
  ///
  /// - Returns: whether the files have changed.
  func reload(at now: Timestamp) throws -> Bool {
    let former = self.loaded.withLock { $0 }
    let present = try Self.load(self.chainPath, self.keyPath, former: former)
    if let problem: String = present.dateProblem(at: now), former.dateProblem(at: now) == nil {
      throw CommandFailure("\(self.chainPath): \(problem)")
    }
    self.loaded.withLock { $0 = present }
    return present.fileDigest != former.fileDigest
  }

  func addTLS(to channel: any Channel, logger: Logger) -> EventLoopFuture<Void> {
    self.loaded.withLock { $0.tls }.setup(channel: channel, logger: logger).map { _ in }
  }

  private static func load(_ chainPath: String, _ keyPath: String, former: Loaded?) throws -> Loaded {
    let chainBytes: [UInt8] = SavedText.normalized(try ServerFiles.read(chainPath))
    let keyBytes: [UInt8] = SavedText.normalized(try ServerFiles.read(keyPath))
    let digest = Digest32(sha256: chainBytes + keyBytes)
    if let former, former.fileDigest == digest { return former }
    guard !chainBytes.isEmpty, let chain = try? NIOSSLCertificate.fromPEMBytes(chainBytes), let own = chain.first else {
      throw CommandFailure("\(chainPath): this is not a certificate in PEM format")
    }
    guard !keyBytes.isEmpty, let key = try? NIOSSLPrivateKey(bytes: keyBytes, format: .pem) else {
      throw CommandFailure("\(keyPath): this is not an unencrypted private key in PEM format")
    }
    var configuration = TLSConfiguration.makeServerConfiguration(
      certificateChain: chain.map { .certificate($0) }, privateKey: .privateKey(key))
    configuration.minimumTLSVersion = .tlsv12
    configuration.cipherSuites = "ECDHE+AESGCM:ECDHE+CHACHA20"
    // Clients present no certificates, so do not load the system's roots.
    configuration.trustRoots = .certificates([])
    guard let tls = try? TLSChannel(BareChannel(), tlsConfiguration: configuration) else {
      throw CommandFailure("\(keyPath): this is not the key of the first certificate in \(chainPath)")
    }
    return Loaded(
      fileDigest: digest, certificateDigest: Digest32(sha256: try own.toDERBytes()), tls: tls,
      validFrom: Timestamp(seconds: Int64(own.notValidBefore), fraction: 0),
      validUntil: Timestamp(seconds: Int64(own.notValidAfter), fraction: 0))
  }
}
