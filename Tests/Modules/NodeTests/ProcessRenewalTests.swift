// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import Glibc
import TestSupport
import Testing
import Transport
import Trust

@testable import Node

@Suite("Recovering from credential problems", .timeLimit(.minutes(5)), .timed)
struct ProcessRenewalTests {
  /// Gives a node a credential that has already expired.
  private func expire(_ node: NodeUnderTest) async throws {
    let enrollment = Enrollment(NodeDirectory(node.directory))
    // Issued a year ago for a day.
    _ = try enrollment.issueRenewedCredential(
      with: .rootKey("\(node.directory)/root-key.pem"), lifetime: .seconds(86_400), at: .now - 365 * 86_400)
  }

  @Test("The error about an expired certificate names the command that renews it", arguments: [true, false])
  func expired(byRootKey: Bool) async throws {
    let node = try await NodeUnderTest.initialized()
    try await self.expire(node)
    #expect(try await node.run(["run", "--dir", node.directory]).status == 1)
    #expect(node.logText.contains("btnode renew --dir \(node.directory) --profile PROFILE"), "\(node.logText)")
    let source: [String] =
      byRootKey ? ["--root-key", "\(node.directory)/root-key.pem"] : ["--profile", "\(node.directory)/profile"]
    #expect(try await node.run(["renew", "--dir", node.directory] + source).status == 0, "\(node.logText)")
    let process = try await node.start()
    try await withClient(node.profile) { client in
      try await client.write([1, 2, 3], to: "/after")
      #expect(try await client.readAll("/after").bytes == [1, 2, 3])
    }
    #expect(process.isRunning)
  }

  @Test("A CA that the node's saved reset retires renews nothing, but the root key does")
  func retired() async throws {
    let node = try await NodeUnderTest.initialized()
    let directory = NodeDirectory(node.directory)
    let (root, rootKey) = (try directory.root(), AuthoritySource.rootKey("\(node.directory)/root-key.pem"))
    let reset = AuthorityReset(serial: 1, authority: .zero, nodes: [], unlistedSites: [])
    let statement = try TrustStatement(
      .reset(reset), in: .init(generation: 1, warrant: nil), signedBy: rootKey.load(for: root, at: Date()))
    try SavedTrustNews(directory, root: root).add(NodeTrust.News(statements: [statement.bytes]))
    let (enrollment, before) = (Enrollment(directory), try directory.identity(at: Date()).credential.chain)
    #expect(throws: NodeError.self) {
      try enrollment.issueRenewedCredential(with: .profile("\(node.directory)/profile"))
    }
    #expect(try directory.identity(at: Date()).credential.chain == before)
    _ = try enrollment.issueRenewedCredential(with: rootKey)
    #expect(try directory.identity(at: Date()).credential.chain != before)
  }

  @Test("A running process uses a renewed certificate without a restart")
  func running() async throws {
    let node = try await NodeUnderTest.initialized()
    let process = try await node.start()
    let renewed = try Enrollment(NodeDirectory(node.directory)).issueRenewedCredential(
      with: .profile("\(node.directory)/profile"))
    try await eventually {
      let shown = try? await node.withConnection { $0.peer.chain }
      return shown == renewed.credential.chain
    }
    try await withClient(node.profile) { client in _ = try await client.write([1], to: "/after") }
    #expect(process.isRunning)
    // It serves for the second time, but prints only one line.
    try await eventually { node.logText.components(separatedBy: " info serving ").count == 3 }
    #expect(try await process.stop().lines.count == 1)
  }

  @Test("The only node stores its own renewed certificate in the tree")
  func stored() async throws {
    let node = try await NodeUnderTest.initialized()
    let renewal = try Enrollment(NodeDirectory(node.directory)).issueRenewedCredential(
      with: .rootKey("\(node.directory)/root-key.pem"), lifetime: .seconds(40_000 * 86_400))
    #expect(renewal.hasNewDate)
    let process = try await node.start()
    try await withClient(node.profile) { client in
      try await eventually {
        let bytes = try? await client.readAll("\(renewal.credential.path)").bytes
        return try bytes.map { try CredentialFile(bytes: $0).chain } == renewal.credential.chain
      }
    }
    try await process.stop()
  }

  @Test("An expired user gets no new login, and the existing login works again after a renewal")
  func login() async throws {
    let node = try await NodeUnderTest.initialized()
    let process = try await node.start()
    let directory = "\(node.scratch.path)/login"
    try await withClient(node.profile) { client in
      let (devices, request) = (Devices(client), try Profile.credentialRequest(for: PrincipalKeys()))
      _ = try await client.issueCredential(.user, at: "/carol", request: request)
      try await devices.addLogin(named: "web", of: "/carol", profileAt: directory)
      _ = try Profile.renew(
        directory, with: .rootKey("\(node.directory)/root-key.pem"), lifetime: .seconds(86_400),
        at: .now - 365 * 86_400)
      // On a busy machine, the certificate can expire before it is stored.
      try await eventually {
        (try? await client.issueCredential(.user, at: "/carol", request: request, lifetime: .seconds(2), replaces: true))
          != nil
      }
      try await eventually { (try? await devices.claim(named: "phone", of: "/carol", isLogin: true)) == nil }

      #expect(try await devices.renewPerson("/carol").hasNewDate)
      #expect(try await devices.renewLogin(named: "web", of: "/carol", profileAt: directory) != nil)
      // This profile has other keys than the login.
      #expect(try await devices.renewLogin(named: "web", of: "/carol", profileAt: "\(node.directory)/profile") == nil)
    }
    try await withClient(try Profile(contentsOf: directory)) { client in _ = try await client.stat("/") }
    try await process.stop()
  }

  @Test("A process that waits to become a member uses a renewed certificate without a restart")
  func waiting() async throws {
    let node = try await NodeUnderTest.initialized()
    let first = try await node.start()
    let second = try NodeUnderTest()
    let enrollment = Enrollment(NodeDirectory(second.directory))
    let request = try await enrollment.makeCredentialRequest(
      listen: ListenAddress(host: "127.0.0.1", port: 0), advertise: nil)
    let package = try await withClient(node.profile) { client in
      try await client.issueCredential(
        .process(services: ["sector", "filesystem"]), at: "/node2", request: request, lifetime: .seconds(3_600))
    }
    _ = try enrollment.join(package)
    try await first.stop()
    let process = try second.launch(["run", "--dir", second.directory])
    let text = "this node has no store yet"
    try await eventually { second.logText.contains(text) }
    _ = try enrollment.issueRenewedCredential(with: .profile("\(node.directory)/profile"))
    try await eventually { second.logText.components(separatedBy: text).count == 3 }
    let restarted = try await node.start()
    #expect(try await process.ready().contains(" /node2 "))
    try await restarted.stop()
  }

  @Test("A lost machine can be replaced with the backup and the root key", arguments: [false, true])
  func lost(hasProfile: Bool) async throws {
    let node = try await NodeUnderTest.initialized()
    let first = try await node.start()
    let (safe, backup) = ("\(node.scratch.path)/safe", "\(node.scratch.path)/backup")
    try await withClient(node.profile) { client in
      try await client.write([1, 2, 3], to: "/before")
      _ = try await client.cluster.backup(toFile: backup) { _ in }
    }
    try await first.stop()
    try FileManager.default.createDirectory(atPath: safe, withIntermediateDirectories: false)
    for name in ["root-key.pem"] + (hasProfile ? ["profile"] : []) {
      try FileManager.default.moveItem(atPath: "\(node.directory)/\(name)", toPath: "\(safe)/\(name)")
    }
    try FileManager.default.removeItem(atPath: node.directory)
    if !hasProfile {
      // A new disk, with the remains of a restore that crashed.
      for name in ["", "/lost+found", "/.incomplete", "/.incomplete/generation-1.restoring"] {
        try FileManager.default.createDirectory(
          atPath: node.directory + name, withIntermediateDirectories: false, attributes: [.posixPermissions: 0o700])
      }
    }

    let restoration = ClusterRestoration(NodeDirectory(node.directory), rootKey: "\(safe)/root-key.pem")
    let result = try await restoration.run(from: .backup(backup))
    let revived = try #require(result.recreatedOwner)
    #expect(revived.path.description == "/owner" && revived.hasFormerKeys == hasProfile)
    let second = try await node.start()
    var profiles = [try node.profile]
    if hasProfile { profiles.append(try Profile(contentsOf: "\(safe)/profile")) }
    for profile in profiles {
      try await withClient(profile) { client in
        #expect(try await client.readAll("/before").bytes == [1, 2, 3])
        try await client.write([4], to: "/after")
        // Only the domain's owner may do this, with the authority in the profile.
        let request = try Profile.credentialRequest(for: PrincipalKeys())
        _ = try await client.issueCredential(.user, at: "/ann\(UInt32.random(in: .min ... .max))", request: request)
      }
    }
    try await second.stop()
    _ = try await node.start()
  }

  @Test("A restore that cannot write the node's files leaves no store, and can be repeated")
  func failedRestore() async throws {
    let node = try await NodeUnderTest.initialized()
    let process = try await node.start()
    let (directory, backup) = (NodeDirectory(node.directory), "\(node.scratch.path)/backup")
    try await withClient(node.profile) { client in _ = try await client.cluster.backup(toFile: backup) { _ in } }
    try await process.stop()
    let store = directory.store(generation: 1)
    for path in [store, directory.credential, directory.profile, directory.rootCertificate] {
      try FileManager.default.removeItem(atPath: path)
    }
    // No file can replace a directory.
    try FileManager.default.createDirectory(atPath: directory.rootCertificate, withIntermediateDirectories: false)
    let restoration = ClusterRestoration(directory, rootKey: directory.rootKey)
    await #expect(throws: NodeError.self) { try await restoration.run(from: .backup(backup)) }
    #expect(!FileManager.default.fileExists(atPath: store))
    try FileManager.default.removeItem(atPath: directory.rootCertificate)
    _ = try await restoration.run(from: .backup(backup))
    _ = try await node.start()
  }

  @Test("If a certificate is not valid yet, the error says to check the clock")
  func clock() async throws {
    let node = try await NodeUnderTest.initialized()
    // Certificates are valid from a day before they are issued.
    _ = try Enrollment(NodeDirectory(node.directory)).issueRenewedCredential(
      with: .rootKey("\(node.directory)/root-key.pem"), at: .now + 2 * 86_400)
    #expect(try await node.run(["run", "--dir", node.directory]).status == 1)
    #expect(node.logText.contains("clock") && !node.logText.contains("NOT_YET_VALID"), "\(node.logText)")
  }
}
