// SPDX-License-Identifier: Apache-2.0

internal import Foundation
private import Synchronization
internal import Trust

/// A bounded cache of the certificate chains of signers and the keys that they certify, by digest. The store has all
/// chains.
final class CertificateChainCache: Sendable {
  private struct State {
    var chains: [Digest32: CertificateChain] = [:]
    var keys: [Digest32: VerifyingKey] = [:]
    /// Chains stored by a commit since this process started.
    var committedDigests: Set<Digest32> = []
  }

  private static let countMax = 4_096
  private static let committedDigestCountMax = 65_536

  private let verifier: ChainVerifier
  private let state = Mutex(State())

  init(verifier: ChainVerifier) { self.verifier = verifier }

  func chain(_ digest: Digest32) -> CertificateChain? { self.state.withLock { $0.chains[digest] } }

  func key(_ digest: Digest32) -> VerifyingKey? { self.state.withLock { $0.keys[digest] } }

  /// Adds the chain of a verified credential.
  func add(_ credential: VerifiedCredential, digest: Digest32) {
    self.insert(credential.chain, credential.verifyingKey, digest)
  }

  /// Adds a chain from the store if it leads to the root, and returns whether it does. The chain may have expired:
  /// records that were accepted once stay readable.
  func addStoredIfTrusted(_ chain: CertificateChain, digest: Digest32) -> Bool {
    guard let credential = try? self.verifier.verifyAsOfIssue(chain) else { return false }
    self.insert(chain, credential.verifyingKey, digest)
    return true
  }

  /// Adds a chain that a caller sent, if it is valid now.
  func addReceived(_ chain: CertificateChain, at time: Date) -> Bool {
    guard let credential = try? self.verifier.verify(chain, at: time) else { return false }
    self.insert(chain, credential.verifyingKey, chain.digest)
    return true
  }

  private func insert(_ chain: CertificateChain, _ key: VerifyingKey, _ digest: Digest32) {
    self.state.withLock { state in
      if state.keys[digest] != nil { return }
      if state.chains.count >= Self.countMax {
        state.chains.removeAll()
        state.keys.removeAll()
      }
      state.chains[digest] = chain
      state.keys[digest] = key
    }
  }

  /// Whether a commit since the start is known to have stored this chain. Storing it again would change nothing.
  func isStored(_ digest: Digest32) -> Bool { self.state.withLock { $0.committedDigests.contains(digest) } }

  /// Call this when a commit with these chains is durable.
  func noteStored(_ digests: [Digest32]) {
    if digests.isEmpty { return }
    self.state.withLock { state in
      if state.committedDigests.count >= Self.committedDigestCountMax { state.committedDigests.removeAll() }
      state.committedDigests.formUnion(digests)
    }
  }
}
