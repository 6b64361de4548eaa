// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Inodes
private import Synchronization
internal import Trust

/// Verifies the signatures of stored records, trusting only the domain's root.
struct RecordVerifier: Sendable {
  private let verifier: ChainVerifier
  private let chainCache: CertificateChainCache

  /// - Parameter known: chains that were fetched before, for other files.
  init(root: RootCertificate, _ known: CertificateChainCache) {
    self.verifier = ChainVerifier(root: root)
    self.chainCache = known
  }

  /// Verifies the signatures of a record, and that a member of the cluster accepted the record.
  ///
  /// - Throws: with the reason ``BlocktreeError/Reason/dataLoss`` if a check fails.
  func verify(_ record: InodeRecord, from storage: some SealedStorage) async throws {
    var report = VerificationReport(record: record)
    try await self.verifySignatures(&report, from: storage)
    if let finding = report.findings.first {
      throw BlocktreeError.damaged(
        FileID(record.fileID), "The \(finding.part) of the record does not verify: \(finding.problem)")
    }
  }

  /// Adds the result of each signature to the report.
  func verifySignatures(_ report: inout VerificationReport, from storage: some SealedStorage) async throws {
    let record = report.record
    let digests = Set(
      [record.content.signerChainDigest, record.attributes.signerChainDigest, record.links.signerChainDigest]
        + (record.acceptance.map { [$0.signerChainDigest] } ?? [])
    ).sorted()
    let chains = try await self.chains(digests, from: storage)
    guard let acceptance = record.acceptance else { return report.note("acceptance", "there is none") }
    let accepted = Date(timeIntervalSince1970: Double(acceptance.accepted) / 1e9)
    let key = self.key(of: acceptance.signerChainDigest, chains, at: accepted, mayHaveExpired: false)
    self.checkAndReportSignature("acceptance", acceptance.signerChainDigest, key, &report) { key in
      acceptance.signature.isValid(digest: record.acceptanceDigest, purpose: .acceptance, key: key, cache: nil)
    }
    // The members of a cluster are the processes whose credentials are in the directory that the cluster serves.
    let directory = storage.home
    if let signer = report.signers[acceptance.signerChainDigest],
      report.processSigner(acceptance.signerChainDigest)?.parent != directory
    {
      report.note("acceptance", "its signer \(signer) is not a process of \(directory)")
    }
    // The acceptance covers the digests of the signers' chains. These chains were valid when their part was committed,
    // which may have been long before the acceptance of this version.
    func checkPart<Part>(_ name: String, _ signed: Signed<Part>) {
      let key = self.key(of: signed.signerChainDigest, chains, at: accepted, mayHaveExpired: true)
      self.checkAndReportSignature(name, signed.signerChainDigest, key, &report) { key in
        signed.signature.isValid(digest: signed.digest, purpose: Part.purpose, key: key, cache: nil)
      }
    }
    checkPart("content", record.content)
    checkPart("attributes", record.attributes)
    checkPart("links", record.links)
    if !record.credential.isEmpty {
      do {
        // A stored credential stays valid, although its owner may have renewed the certificates since.
        _ = try CredentialFile(bytes: record.credential).verifyAsOfIssue(with: self.verifier)
        report.signatureCount += 1
      } catch {
        report.note("credential", error.sentence)
      }
    }
  }

  /// Returns the certificate chains with these digests, from the cache or from the storage. Missing ones are left out.
  private func chains(
    _ digests: [Digest32], from storage: some SealedStorage
  ) async throws -> [Digest32: CertificateChain] {
    var chains = self.chainCache.chains(digests)
    let unknown = digests.filter { chains[$0] == nil }
    if unknown.isEmpty { return chains }
    chains.merge(try await storage.certificateChains(unknown)) { known, _ in known }
    self.chainCache.add(chains)
    return chains
  }

  private struct Signer {
    let key: VerifyingKey
    let path: TreePath
    let isProcess: Bool

    init(_ credential: VerifiedCredential) {
      self.key = credential.verifyingKey
      self.path = credential.path
      self.isProcess = credential.kind == .process
    }
  }

  private func checkAndReportSignature(
    _ part: String, _ digest: Digest32, _ signer: Result<Signer, TrustError>?, _ report: inout VerificationReport,
    _ isValid: (VerifyingKey) -> Bool
  ) {
    switch signer {
    case nil: report.note(part, "the certificates of its signer are missing")
    case .failure(let error): report.note(part, "the certificate of its signer does not verify: \(error.sentence)")
    case .success(let signer):
      report.add(signer.path, digest, isProcess: signer.isProcess)
      report.signatureCount += 1
      if !isValid(signer.key) { report.note(part, "the signature of \(signer.path) is wrong") }
    }
  }

  private func key(
    of signer: Digest32, _ chains: [Digest32: CertificateChain], at time: Date, mayHaveExpired: Bool
  ) -> Result<Signer, TrustError>? {
    guard let chain = chains[signer] else { return nil }
    if let known = self.chainCache.credential(signer, at: time) { return .success(Signer(known)) }
    do throws(TrustError) {
      let credential = try self.verifier.verify(chain, at: time)
      self.chainCache.add(credential, signer)
      return .success(Signer(credential))
    } catch {
      // The chain has expired, so verify it as of a time when it was valid.
      guard error == .expired, mayHaveExpired, let credential = try? self.verifier.verifyAsOfIssue(chain) else {
        return .failure(error)
      }
      return .success(Signer(credential))
    }
  }
}

/// A cache of certificate chains by their digests. Files in the same directory usually have the same few signers. The
/// first user of a chain verifies it.
final class CertificateChainCache: Sendable {
  private let fetchedChains = Mutex<[Digest32: CertificateChain]>([:])
  /// Credentials whose chains were verified up to the domain's root. They are valid until they expire.
  private let credentials = Mutex<[Digest32: VerifiedCredential]>([:])

  private static let countMax = 256

  func chains(_ digests: [Digest32]) -> [Digest32: CertificateChain] {
    self.fetchedChains.withLock { chains in
      digests.reduce(into: [:]) { $0[$1] = chains[$1] }
    }
  }

  func add(_ new: [Digest32: CertificateChain]) {
    self.fetchedChains.withLock { chains in
      if chains.count + new.count > Self.countMax { chains = [:] }
      chains.merge(new) { _, new in new }
    }
  }

  /// The credential that a chain proves at the given time, if the chain was verified before.
  func credential(_ digest: Digest32, at time: Date) -> VerifiedCredential? {
    guard let credential = self.credentials.withLock({ $0[digest] }),
      (try? credential.validity.requireContains(time)) != nil
    else { return nil }
    return credential
  }

  func add(_ credential: VerifiedCredential, _ digest: Digest32) {
    self.credentials.withLock { credentials in
      if credentials.count >= Self.countMax { credentials = [:] }
      credentials[digest] = credential
    }
  }
}
