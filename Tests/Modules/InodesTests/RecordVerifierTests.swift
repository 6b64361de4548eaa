// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import SwiftProtobuf
import TestDomains
import Testing
import Trust

@testable import Inodes

@Suite("The verifier of stored records")
struct RecordVerifierTests {
  private let domain: TestDomain
  private let node: TestPrincipal
  private let ann: TestPrincipal

  init() throws {
    let domain: TestDomain = try TestDomain()
    self.domain = domain
    self.node = try domain.principal(.process, "/node1")
    self.ann = try domain.principal(.user, "/ann")
  }

  private func record(
    by writer: TestPrincipal, acceptedBy member: TestPrincipal, change: (inout InodeRecord) throws -> Void = { _ in }
  ) throws -> InodeRecord {
    let signer = RecordSigner(key: writer.key, chainDigest: writer.chain.digest)
    let file = FileID(generation: 1, inode: 7)
    let content = ContentPart(
      fileID: file, version: 1, size: 0, sectorSize: 4_096, contentID: [UInt8](repeating: 1, count: 16), keyEpoch: 1,
      modified: 1)
    let rules = AccessRules(owner: writer.path, group: .root, mode: Mode(truncating: 0o600), entries: [])
    let attributes = AttributesPart(fileID: file, version: 1, type: .file, rules: rules, changed: 1, created: 1)
    let links = LinksPart(fileID: file, version: 1, count: 1, parents: [FileID(generation: 1, inode: 5)])
    var record = InodeRecord(
      fileID: file, version: 1, content: try signer.sign(content), attributes: try signer.sign(attributes),
      links: try signer.sign(links))
    try change(&record)
    record.acceptance = Acceptance(
      signature: try member.key.sign(record.acceptanceDigest, purpose: .acceptance), signer: member.chain.digest,
      accepted: Int64((Date().timeIntervalSince1970 + 60) * 1e9))
    return record
  }

  @Test("A batch refuses a false signature of any part under a valid acceptance, and names unknown signers")
  func batch() throws {
    let signers = SignerCache(verifier: self.domain.verifier)
    _ = try signers.add(stored: self.node.chain)
    var verifier = RecordBatchVerifier(as: .member, signers: signers, signatures: SignatureCache())
    func accepts(_ change: (inout InodeRecord) throws -> Void) throws -> Bool {
      verifier.accepts(try self.record(by: self.ann, acceptedBy: self.node, change: change))
    }
    #expect(try !accepts { _ in })
    #expect(verifier.unknownSigners == [self.ann.chain.digest])
    _ = try signers.add(stored: self.ann.chain)
    #expect(try accepts { _ in })
    let wrong = RecordSigner(key: self.node.key, chainDigest: self.ann.chain.digest)
    #expect(try !accepts { $0.content = try wrong.sign($0.content.part) })
    #expect(try !accepts { $0.attributes = try wrong.sign($0.attributes.part) })
    #expect(try !accepts { $0.links = try wrong.sign($0.links.part) })
  }

  @Test("A stored record parses as SwiftProtobuf parses it, also with any byte changed or cut off")
  func parsing() throws {
    let record = try self.record(by: self.ann, acceptedBy: self.node)
    let bytes = try record.serialized()
    #expect(InodeRecord(usualEncoding: bytes) == record)
    for position in bytes.indices {
      var variants = [Array(bytes[..<position])]
      for mask: UInt8 in [0x01, 0x80] {
        variants.append(bytes)
        variants[variants.count - 1][position] ^= mask
      }
      for variant in variants {
        let expected = try? InodeRecord(Blocktree_V1_InodeRecord(serializedBytes: variant))
        #expect((try? InodeRecord(serialized: variant)) == expected)
      }
    }
  }

  /// The faulty parts that a member, another process and a client find.
  private func faults(_ record: InodeRecord, knowing other: TestPrincipal? = nil) -> [String] {
    var verifier = RecordVerifier(record, signers: SignerCache(verifier: self.domain.verifier))
    for principal in [self.node, other ?? self.ann] { verifier.add(principal.chain) }
    let readers: [RecordVerifier.Reader] = [
      .member, .process(clusterDirectory: .root), .client(clusterDirectory: .root),
    ]
    return readers.map { reader in
      verifier.verify(as: reader, signatures: nil).faults.map { $0.part }.joined(separator: " ")
    }
  }

  @Test("Every reader requires the acceptance and the signature of each part")
  func signatures() throws {
    let good = try self.record(by: self.ann, acceptedBy: self.node)
    #expect(self.faults(good) == ["", "", ""])
    func forged<Part>(_ part: Signed<Part>) throws -> Signed<Part> {
      try Signed(body: part.body, signature: part.signature, signer: self.node.chain.digest)
    }
    var (unaccepted, mixed) = (good, good)
    unaccepted.acceptance = nil
    mixed.content = try self.record(by: self.node, acceptedBy: self.node).content
    let forgeries: [(String, InodeRecord)] = [
      ("acceptance", unaccepted), ("acceptance", mixed),
      ("content", try self.record(by: self.ann, acceptedBy: self.node) { $0.content = try forged($0.content) }),
      ("links", try self.record(by: self.ann, acceptedBy: self.node) { $0.links = try forged($0.links) }),
      (
        "attributes", try self.record(by: self.ann, acceptedBy: self.node) { $0.attributes = try forged($0.attributes) }
      ),
    ]
    for (part, record) in forgeries { #expect(self.faults(record) == [part, part, part]) }
  }

  @Test("Every reader refuses a signer that is unknown, or of another domain")
  func strangers() throws {
    let stranger = try TestDomain().principal(.user, "/ann")
    let record = try self.record(by: stranger, acceptedBy: self.node)
    for known in [self.ann, stranger] {
      #expect(self.faults(record, knowing: known) == ["content", "content", "content attributes links"])
    }
  }

  @Test("Readers outside the cluster require the acceptance by a process of its directory")
  func acceptors() throws {
    for acceptor in [self.ann, try self.domain.principal(.process, "/site/node2")] {
      let record = try self.record(by: self.node, acceptedBy: acceptor)
      #expect(self.faults(record, knowing: acceptor) == ["", "acceptance", "acceptance"])
    }
  }

  @Test("Parts outlive their certificates; a client checks the time of the acceptance, and the credential")
  func clientChecks() throws {
    func process(from start: Date) throws -> TestPrincipal {
      try self.domain.principal(.process, "/node2", validity: Validity(from: start, lifetime: .seconds(3_600)))
    }
    let (expired, future) = (try process(from: Date() - 864_000), try process(from: Date() + 864_000))
    let cases: [(InodeRecord, TestPrincipal, String)] = [
      (try self.record(by: expired, acceptedBy: self.node), expired, ""),
      (try self.record(by: self.node, acceptedBy: expired), expired, "acceptance"),
      (try self.record(by: future, acceptedBy: self.node), future, "content attributes links"),
      (try self.record(by: self.ann, acceptedBy: self.node) { $0.credential = [1] }, self.ann, "credential"),
    ]
    for (record, signer, parts) in cases { #expect(self.faults(record, knowing: signer) == ["", "", parts]) }
  }

  @Test("A record verifies although its new signer displaces the others from a full cache")
  func fullCache() throws {
    let cache = SignerCache(verifier: self.domain.verifier, countMax: 1)
    _ = try cache.add(stored: self.node.chain)
    var verifier = RecordVerifier(try self.record(by: self.ann, acceptedBy: self.node), signers: cache)
    #expect(verifier.unknownSigners == [self.ann.chain.digest])
    verifier.add(self.ann.chain)
    #expect(cache.signer(self.node.chain.digest) == nil)
    let outcome = verifier.verify(as: .process(clusterDirectory: .root), signatures: nil)
    #expect(outcome.faults.isEmpty)
    #expect(outcome.signatureCount == 4)
  }
}
