// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import TestDomains
import Testing
import Trust

@testable import ClientFixtures

@Suite("Renewing a profile's credential")
struct ProfileRenewalTests {
  private static let day: TimeInterval = 86_400
  private let domain: TestDomain
  /// The time at which all certificates are issued.
  private let start = Date.now

  init() throws { self.domain = try TestDomain() }

  /// Creates a profile whose credential is valid for this many days.
  private func makeProfile(at directory: String, days: Int, authorityDays: Int? = nil) throws {
    func validity(_ days: Int) -> Validity { Validity(from: self.start, lifetime: .seconds(days * 86_400)) }
    try self.domain.makeProfile(
      at: directory, path: "/ann", validity: validity(days), authority: authorityDays.map(validity))
  }

  private func after(_ days: Double) -> Date { self.start + days * Self.day }

  private func rootKey(in directory: String) throws -> String {
    let path = "\(directory)/root-key.pem"
    try KeyFile.create(PrincipalKeys(signing: self.domain.authority.key, agreement: AgreementPrivateKey()), at: path)
    return path
  }

  @Test(
    "An authority in the profile renews the credential on use, also after expiry", arguments: [600.0, 830, 3_000])
  func byItself(days: Double) async throws {
    try await withDirectory { directory in
      let place = "\(directory)/profile"
      try self.makeProfile(at: place, days: 825, authorityDays: 3_650)
      let early = try Profile(contentsOf: place, at: self.after(500))
      let late = try Profile(contentsOf: place, at: self.after(days))
      let (former, present) = (try #require(early.caller), try #require(late.caller))
      #expect(present.credential.notAfter > former.credential.notAfter + 2_000 * Self.day)
      #expect(present.credential.keyID == former.credential.keyID)
      #expect(late.authority != nil && late.reminder(at: self.after(days)) == nil)
      // Other programs find the new credential, too.
      let written = try CertificateChain(
        pemRepresentation: String(contentsOfFile: "\(place)/credential.pem", encoding: .utf8))
      #expect(written == present.credential.chain)
    }
  }

  @Test("A credential that was renewed while the clock was ahead is replaced after the clock was corrected")
  func correctedClock() async throws {
    try await withDirectory { directory in
      let place = "\(directory)/profile"
      try self.makeProfile(at: place, days: 825, authorityDays: 3_650)
      let ahead = try #require(try Profile(contentsOf: place, at: self.after(3_000)).caller)
      #expect(ahead.credential.validity.notBefore > self.after(2_000))
      let corrected = try #require(try Profile(contentsOf: place, at: self.after(10)).caller)
      #expect(corrected.credential.validity.notBefore < self.after(10))
      #expect(corrected.credential.keyID == ahead.credential.keyID)
    }
  }

  @Test("An expired credential can be renewed with the root principal's key or another profile")
  func byOthers() async throws {
    try await withDirectory { directory in
      let (ann, owner) = ("\(directory)/ann", "\(directory)/owner")
      try self.makeProfile(at: ann, days: 365)
      try self.makeProfile(at: owner, days: 825, authorityDays: 3_650)
      let late = self.after(400)
      let error = #expect(throws: ProfileError.self) { try Profile(contentsOf: ann, at: late) }
      #expect(error?.description.contains("btrpc --profile \(ann) profile renew --authority") == true)
      _ = try Profile.renew(ann, with: .profile(owner), at: late)
      #expect(try Profile(contentsOf: ann, at: late).path == "/ann")
      let end = self.after(4_100)
      #expect(throws: ProfileError.self) { try Profile.renew(owner, at: end) }
      let renewal = try Profile.renew(owner, with: .rootKey(self.rootKey(in: directory)), at: end)
      #expect(try #require(renewal.authorityExpires) > Timestamp(clampingSeconds: end.timeIntervalSince1970))
      // The authority is complete, and can certify others.
      _ = try Profile.renew(ann, with: .profile(owner), at: end)
      #expect(try Profile(contentsOf: ann, at: end).path == "/ann")
    }
  }

  @Test("A renewal that cannot move the date names the authority as the reason")
  func unchangedDate() async throws {
    try await withDirectory { directory in
      let place = "\(directory)/owner"
      try self.makeProfile(at: place, days: 365, authorityDays: 365)
      let stuck = try Profile.renew(place, at: self.after(350)).caller
      #expect(!stuck.hasNewDate && !stuck.summary.contains("renewed") && stuck.summary.contains("--root-key"))
      let moved = try Profile.renew(place, with: .rootKey(self.rootKey(in: directory)), at: self.after(350)).caller
      #expect(moved.hasNewDate && moved.summary.hasPrefix("renewed /ann until "))
    }
  }

  @Test("The user is reminded a month before expiry, unless the profile renews itself")
  func reminder() async throws {
    try await withDirectory { directory in
      let (long, short, owner) = ("\(directory)/long", "\(directory)/short", "\(directory)/owner")
      try self.makeProfile(at: long, days: 365)
      try self.makeProfile(at: short, days: 9)
      try self.makeProfile(at: owner, days: 365, authorityDays: 3_650)
      func reminder(_ place: String, _ days: Double) throws -> String? {
        try Profile(contentsOf: place, at: self.after(days)).reminder(at: self.after(days))
      }
      #expect(try reminder(long, 330) == nil)
      #expect(try reminder(long, 336)?.contains("profile renew") == true)
      #expect(try reminder(short, 2) == nil)
      #expect(try reminder(short, 7) != nil)
      #expect(try reminder(owner, 360) == nil)
      #expect(try reminder(owner, 3_640)?.contains("--root-key") == true)
    }
  }

  @Test("A renewal with new keys keeps the rest of the profile")
  func succession() async throws {
    try await withDirectory { directory in
      let (former, new) = ("\(directory)/former", "\(directory)/new")
      try self.makeProfile(at: former, days: 365, authorityDays: 3_650)
      try Profile.setDNS("example.org", in: former)
      try Profile.add(.init(path: "/node2", addresses: ["127.0.0.1:7002"]), in: former)
      try Profile.changeApplicationFile(Profile.backupPlansFile, in: former) { _ in "plans" }
      let discarded = "\(directory)/discarded"
      _ = try Profile.makeKeysAndRequest(at: discarded, succeeding: former)
      // The new credential may already be the only valid one.
      #expect(try Profile(contentsOf: discarded).path == "/ann")
      #expect(throws: ProfileError.self) { try Profile.discardRefusedKeys(at: discarded) }
      try Profile.discardRefusedKeys(at: discarded, succeeding: former)
      #expect(!FileManager.default.fileExists(atPath: discarded))

      let request = try CredentialRequest(pemRepresentation: Profile.makeKeysAndRequest(at: new, succeeding: former))
      let file = try self.domain.authority.issueCredentialFile(
        .user, at: TreePath(parsing: "/ann"), request: request, services: [], validity: .day, serial: 2,
        issuedAtMilliseconds: 2)
      // The process may publish an address that this machine cannot reach.
      let processes = [
        Profile.Process(path: "/node1", addresses: ["10.0.0.1:7001"]),
        Profile.Process(path: "/node3", addresses: ["127.0.0.1:7003"]),
      ]
      try Profile.join(JoinPackage(root: self.domain.root, credential: file, processes: processes), in: new)
      let (before, after) = (try Profile(contentsOf: former), try Profile(contentsOf: new))
      #expect(after.path == "/ann" && after.dns == "example.org")
      #expect(after.caller?.credential.keyID == request.verifyingKey.keyID)
      #expect(before.caller?.credential.keyID != request.verifyingKey.keyID)
      #expect(after.authority != nil && after.authority?.chain == before.authority?.chain)
      #expect(
        after.startingPoints.map { "\($0.address)" } == [
          "127.0.0.1:7001", "[::1]:7001", "10.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003",
        ])
      #expect(try Profile.readApplicationFile(Profile.backupPlansFile, in: new) == "plans")
    }
  }

  @Test("A renewal can be requested again with the same keys")
  func request() async throws {
    try await withDirectory { directory in
      let place = "\(directory)/ann"
      try self.makeProfile(at: place, days: 365)
      let request = try CredentialRequest(pemRepresentation: Profile.makeCredentialRequest(at: place))
      #expect(request.verifyingKey == (try Profile(contentsOf: place)).caller?.credential.verifyingKey)
      #expect(throws: ProfileError.self) { try Profile.makeKeysAndRequest(at: place) }
    }
  }
}
