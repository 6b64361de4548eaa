// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestDomains
import TestSupport
import Testing

@testable import Trust

@Suite("Claims of devices")
struct DeviceClaimTests {
  private let domain: TestDomain
  private let ann: TestPrincipal

  init() throws {
    self.domain = try TestDomain()
    self.ann = try self.domain.principal(.user, "/people/ann@example.org")
  }

  @Test("A device acts as its person, also after renewal, and a login uses no keys", arguments: [false, true])
  func acts(isLogin: Bool) throws {
    let device = try self.domain.device("laptop", of: self.ann, isLogin: isLogin)
    let renewed = try self.domain.authority.renew(device.file, at: .now)
    let caller = try renewed.verify(with: self.domain.verifier, at: .now).credential.identity
    #expect(caller == device.credential.identity && renewed.device?.name == "laptop")
    #expect(caller.path == self.ann.path && caller.credentialPath == device.path && caller.isLogin == isLogin)
    #expect([self.ann.path, device.path].allSatisfy { caller.usesKey(of: $0) != isLogin })
    #expect(self.ann.credential.identity == .principal(self.ann.path))
    #expect(!self.ann.credential.identity.usesKey(of: device.path))
  }

  @Test("Only an authority above the person signs a claim, and only for a user beside the person")
  func signers() throws {
    let other = try self.domain.makeAuthority(for: "/site")
    #expect(throws: TrustError.pathNotCovered) { try other.device("laptop", of: self.ann) }
    let claim = try #require(DeviceClaim(named: "laptop", of: self.ann.file.claims, isLogin: false))
    #expect(throws: TrustError.wrongPath) { try other.principal(.user, "/site/ann@laptop", device: claim) }
    #expect(throws: TrustError.wrongPath) { try self.domain.principal(.process, "\(claim.path)", device: claim) }
  }

  @Test("A path leads back to its person, and a changed claim is refused or has one encoding")
  func parsing() throws {
    var random = SeededRandom()
    let claim = try #require(DeviceClaim(named: "laptop", of: self.ann.file.claims, isLogin: true))
    for _ in 0..<500 {
      let name = String(
        (0..<Int.random(in: 0...3, using: &random)).compactMap { _ in "aZ0.-@/ é\0".randomElement(using: &random) })
      let path = DeviceClaim.path(of: self.ann.path, named: name)
      let isValid: Bool = !name.isEmpty && name.allSatisfy { "aZ0.-".contains($0) }
      #expect(path.flatMap(DeviceClaim.possiblePerson) == (isValid ? self.ann.path : nil))
      var bytes = claim.bytes
      bytes[Int.random(in: bytes.indices, using: &random)] = .random(in: 0...255, using: &random)
      bytes.removeLast(Int.random(in: 0...1, using: &random))
      if let parsed = try? DeviceClaim(bytes: bytes, at: claim.path) { #expect(parsed.bytes == bytes) }
    }
  }
}
