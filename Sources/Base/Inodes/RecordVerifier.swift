// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import Trust

/// Verifies one stored record, trusting only the domain's root. The caller first adds the ``unknownSigners``.
package struct RecordVerifier: Sendable {
  /// The reader of the record. Each case adds checks to those of the case before it.
  package enum Reader: Sendable {
    /// A member of the cluster that stores the record. Checks the signatures of the acceptance and the parts.
    case member
    /// Another process. Also requires that a process of the cluster's directory accepted the record.
    case process(clusterDirectory: TreePath)
    /// Also checks the certificates against the time of the acceptance, and the record's credential. Finds all faults.
    case client(clusterDirectory: TreePath)
  }

  package struct Outcome: Sendable {
    /// Empty if the record is valid.
    package fileprivate(set) var faults: [(part: String, problem: String)] = []
    package fileprivate(set) var signatureCount: Int = 0
    /// The paths of the trusted signers, by the digests of their chains. Only for a client.
    package fileprivate(set) var signers: [Digest32: TreePath] = [:]
  }

  private let record: InodeRecord
  private let cache: SignerCache
  /// Held here because a full cache drops its signers, and a missing signer counts as damage.
  private let cached: [Digest32: SignerCache.Signer]
  private var added: [Digest32: Result<SignerCache.Signer, TrustError>] = [:]

  package init(_ record: InodeRecord, signers: SignerCache) {
    self.record = record
    self.cache = signers
    self.cached = signers.all
  }

  /// The digests of the chains that were not cached, in ascending order.
  package var unknownSigners: [Digest32] {
    guard let acceptance = self.record.acceptance else { return [] }
    var unknown: [Digest32] = []
    func note(_ digest: Digest32) {
      if self.cached[digest] == nil, !unknown.contains(digest) { unknown.append(digest) }
    }
    note(acceptance.signerChainDigest)
    note(self.record.content.signerChainDigest)
    note(self.record.attributes.signerChainDigest)
    note(self.record.links.signerChainDigest)
    return unknown.isEmpty ? [] : unknown.sorted()
  }

  /// Adds a fetched chain, and caches it if it leads to the root.
  package mutating func add(_ chain: CertificateChain) {
    let digest: Digest32 = chain.digest
    if let known = self.cache.signer(digest) {
      self.added[digest] = .success(known)
      return
    }
    do throws(TrustError) { self.added[digest] = .success(try self.cache.add(stored: chain)) } catch {
      self.added[digest] = .failure(error)
    }
  }

  package func verify(as reader: Reader, signatures: SignatureCache?) -> Outcome {
    guard let acceptance = self.record.acceptance else { return Outcome(faults: [("acceptance", "there is none")]) }
    let (directory, isClient): (TreePath?, Bool) =
      switch reader {
      case .member: (nil, false)
      case .process(let directory): (directory, false)
      case .client(let directory): (directory, true)
      }
    let accepted: Date? = isClient ? Date(timeIntervalSince1970: Double(acceptance.accepted) / 1e9) : nil
    var outcome: Outcome = Outcome()

    func check(_ part: String, _ signature: BatchSignature, of digest: Digest32, _ use: SigningPurpose, by: Digest32) {
      guard isClient || outcome.faults.isEmpty else { return }
      func fail(_ problem: String) { outcome.faults.append((part, problem)) }
      // A part's chain was valid when the part was committed, which may be long before this acceptance.
      switch self.signer(by, validAt: accepted, mayHaveExpired: use != .acceptance) {
      case nil: fail("the certificates of its signer are missing")
      case .failure(let error): fail("the certificate of its signer does not verify: \(error.sentence)")
      case .success(let signer):
        let path: TreePath = signer.credential.path
        if isClient { outcome.signers[by] = path }
        outcome.signatureCount += 1
        if !signature.isValid(digest: digest, purpose: use, key: signer.credential.verifyingKey, cache: signatures) {
          fail("the signature of \(path) is wrong")
        }
        // Only the processes whose credentials are in a cluster's directory can be its members.
        if use == .acceptance, let directory, signer.credential.kind != .process || path.parent != directory {
          fail("its signer \(path) is not a node of \(directory)")
        }
      }
    }
    func checkPart<Part>(_ name: String, _ signed: Signed<Part>) {
      check(name, signed.signature, of: signed.digest, Part.purpose, by: signed.signerChainDigest)
    }

    let digest: Digest32 = self.record.acceptanceDigest
    check("acceptance", acceptance.signature, of: digest, .acceptance, by: acceptance.signerChainDigest)
    checkPart("content", self.record.content)
    checkPart("attributes", self.record.attributes)
    checkPart("links", self.record.links)
    if isClient, !self.record.credential.isEmpty {
      do throws(TrustError) {
        // A stored credential stays valid, although its owner may have renewed the certificates since.
        _ = try CredentialFile(bytes: self.record.credential).verifyAsOfIssue(with: self.cache.verifier)
        outcome.signatureCount += 1
      } catch {
        outcome.faults.append(("credential", error.sentence))
      }
    }
    return outcome
  }

  private func signer(
    _ digest: Digest32, validAt time: Date?, mayHaveExpired: Bool
  ) -> Result<SignerCache.Signer, TrustError>? {
    let found: Result<SignerCache.Signer, TrustError>? = self.cached[digest].map { .success($0) } ?? self.added[digest]
    guard let time, case .success(let signer) = found else { return found }
    do throws(TrustError) { try signer.credential.validity.requireContains(time) } catch {
      if error != .expired || !mayHaveExpired { return .failure(error) }
    }
    return found
  }
}
