// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import Foundation
import Glibc
import Node
import TestSupport
import Testing
import Transport
import Trust

@Suite("A node's directory", .timeLimit(.minutes(15)), .timed)
struct NodeDirectoryTests {
  private static let anywhere = ListenAddress(host: "127.0.0.1", port: 0)
  private static let confirmed = DomainCreation.RootKeyDelivery.recoveryCode { _ in }

  @Test("The directory and its contents are private")
  func modes() async throws {
    let node = try NodeUnderTest()
    _ = try await DomainCreation(listen: Self.anywhere).run(at: NodeDirectory(node.directory), rootKey: Self.confirmed)
    var paths = [node.directory]
    for name in try FileManager.default.subpathsOfDirectory(atPath: node.directory) {
      paths.append("\(node.directory)/\(name)")
    }
    for path in paths {
      let mode = try FileManager.default.attributesOfItem(atPath: path)[.posixPermissions] as? Int
      #expect(try #require(mode) & 0o077 == 0, "\(path)")
    }
    let names = Set(try FileManager.default.contentsOfDirectory(atPath: node.directory))
    #expect(names == ["root.pem", "key.pem", "credential", "node.json", "generation-1", "profile"])
  }

  @Test("Nothing existing is overwritten")
  func occupied() async throws {
    let node = try NodeUnderTest()
    try FileManager.default.createDirectory(atPath: node.directory, withIntermediateDirectories: false)
    try Data().write(to: URL(fileURLWithPath: "\(node.directory)/something"))
    await #expect(throws: NodeError.self) {
      try await DomainCreation(listen: Self.anywhere).run(at: NodeDirectory(node.directory), rootKey: Self.confirmed)
    }
    #expect(try FileManager.default.contentsOfDirectory(atPath: node.directory) == ["something"])
    #expect(try FileManager.default.contentsOfDirectory(atPath: node.scratch.path) == ["node"])
  }

  @Test("An empty directory and the remains of a crash are replaced")
  func leftovers() async throws {
    let node = try NodeUnderTest()
    let unfinished = "\(node.scratch.path)/.node.incomplete"
    for path in [node.directory, unfinished] {
      try FileManager.default.createDirectory(
        atPath: path, withIntermediateDirectories: false, attributes: [.posixPermissions: 0o700])
    }
    try Data("half".utf8).write(to: URL(fileURLWithPath: "\(unfinished)/key.pem"))
    _ = try await DomainCreation(listen: Self.anywhere).run(at: NodeDirectory(node.directory), rootKey: Self.confirmed)
    #expect(try FileManager.default.contentsOfDirectory(atPath: node.scratch.path) == ["node"])
    _ = try node.profile
  }

  @Test("An empty directory that cannot be replaced is filled", arguments: ["link", "disk/."])
  func inPlace(_ name: String) async throws {
    let node = try NodeUnderTest()
    let disk = "\(node.scratch.path)/disk"
    try FileManager.default.createDirectory(atPath: disk, withIntermediateDirectories: false)
    try FileManager.default.createSymbolicLink(atPath: "\(node.scratch.path)/link", withDestinationPath: disk)
    _ = try await DomainCreation(listen: Self.anywhere).run(
      at: NodeDirectory("\(node.scratch.path)/\(name)"), rootKey: Self.confirmed)
    _ = try Profile(contentsOf: "\(disk)/profile")
    #expect(FileManager.default.fileExists(atPath: "\(disk)/node.json"))
    #expect(Set(try FileManager.default.contentsOfDirectory(atPath: node.scratch.path)) == ["disk", "link"])
  }

  @Test("A directory that another user may have prepared is refused")
  func planted() async throws {
    let node = try NodeUnderTest()
    let unfinished = "\(node.scratch.path)/.node.incomplete"
    let elsewhere = "\(node.scratch.path)/elsewhere"
    func refusal() async throws -> String {
      let error = await #expect(throws: NodeError.self) {
        try await DomainCreation(listen: Self.anywhere).run(at: NodeDirectory(node.directory), rootKey: Self.confirmed)
      }
      #expect(!FileManager.default.fileExists(atPath: node.directory))
      return try #require(error).description
    }
    for path in [elsewhere, unfinished] {
      try FileManager.default.createDirectory(
        atPath: path, withIntermediateDirectories: false, attributes: [.posixPermissions: 0o777])
      try Data("mine".utf8).write(to: URL(fileURLWithPath: "\(path)/file"))
    }
    // A directory that is open to other users.
    #expect(try await refusal().contains("\(unfinished) is open to others"))
    #expect(FileManager.default.fileExists(atPath: "\(unfinished)/file"))
    // A link to another place, even a private one.
    #expect(chmod(elsewhere, 0o700) == 0)
    try FileManager.default.removeItem(atPath: unfinished)
    try FileManager.default.createSymbolicLink(atPath: unfinished, withDestinationPath: elsewhere)
    #expect(try await refusal().contains("\(unfinished) is not a directory"))
    #expect(FileManager.default.fileExists(atPath: "\(elsewhere)/file"))
    // A file in place of the directory.
    try FileManager.default.removeItem(atPath: unfinished)
    try Data().write(to: URL(fileURLWithPath: unfinished))
    #expect(try await refusal().contains("\(unfinished) is not a directory"))
  }

  @Test("The directory has a profile whose person has an authority for the whole tree")
  func profile() async throws {
    let node = try await NodeUnderTest.initialized()
    let profile = try node.profile
    #expect(profile.path == "/owner")
    let authority = try #require(profile.authority)
    let usable = try CertificateAuthority(
      key: authority.keys.signing, chain: authority.chain, root: profile.root, at: .now)
    #expect(usable.path == .root)
  }

  @Test("Invalid names and sizes are refused")
  func settings() async throws {
    let node = try NodeUnderTest()
    let creations = [
      DomainCreation(listen: Self.anywhere, processName: "a/b"),
      DomainCreation(listen: Self.anywhere, processName: ""),
      DomainCreation(listen: Self.anywhere, processName: "same", userName: "same"),
      DomainCreation(listen: Self.anywhere, sectorSize: 5_000),
      DomainCreation(listen: Self.anywhere, sectorSize: 2_048),
      DomainCreation(listen: Self.anywhere, trashDays: 3_651),
      DomainCreation(listen: Self.anywhere, trashDays: -1),
    ]
    for creation in creations {
      await #expect(throws: NodeError.self) {
        try await creation.run(at: NodeDirectory(node.directory), rootKey: Self.confirmed)
      }
    }
    #expect(try FileManager.default.contentsOfDirectory(atPath: node.scratch.path).isEmpty)
  }

  @Test("A new process joins with a request and an issued package, becomes a member, and serves")
  func enrollment() async throws {
    let node = try await NodeUnderTest.initialized()
    let process = try await node.start()
    let second = try NodeUnderTest()
    let enrollment = Enrollment(NodeDirectory(second.directory))
    let request = try await enrollment.makeCredentialRequest(listen: Self.anywhere, advertise: nil)
    let package = try await withClient(node.profile) { client in
      try await client.issueCredential(
        .process(services: ["sector", "filesystem"]), at: "/node2", request: request, lifetime: .seconds(3_600))
    }
    let file = "\(second.scratch.path)/package"
    try package.pemRepresentation.write(toFile: file, atomically: false, encoding: .utf8)
    // A package for other keys is refused and changes nothing.
    let other = try NodeUnderTest()
    _ = try await Enrollment(NodeDirectory(other.directory)).makeCredentialRequest(
      listen: Self.anywhere, advertise: nil)
    #expect(try await other.run(["join", "--dir", other.directory, "--credential", file]).status == 1)
    #expect(other.logText.contains("the credential is not for this node"), "\(other.logText)")
    #expect(!FileManager.default.fileExists(atPath: "\(other.directory)/credential"))

    let join = try second.launch(["join", "--dir", second.directory, "--credential", file])
    #expect(try await join.line() == "joined as /node2", "\(second.logText)")
    #expect(try await join.end().status == 0)
    let names = Set(try FileManager.default.contentsOfDirectory(atPath: second.directory))
    #expect(names == ["root.pem", "key.pem", "credential", "node.json"])
    let running = try second.launch(["run", "--dir", second.directory])
    let ready = try await running.line()
    #expect(ready?.hasPrefix("ready ") == true && ready?.contains(" /node2 ") == true, "\(second.logText)")

    // The same steps renew a credential: same keys, newer certificate.
    let renewal = try await enrollment.makeCredentialRequest(listen: nil, advertise: nil)
    let renewed = try await withClient(node.profile) { client in
      try await client.issueCredential(
        .process(services: ["sector", "filesystem"]), at: "/node2", request: renewal, lifetime: .seconds(7_200),
        replaces: true)
    }
    #expect(try enrollment.join(renewed) == TreePath(parsing: "/node2"))
    #expect(throws: NodeError.self) { try enrollment.join(package) }
    #expect(process.isRunning && running.isRunning)
  }

  @Test("A repeated join keeps what the node has learned since the first one")
  func repeatedJoin() async throws {
    try await EmbeddedCluster.with { cluster in
      let node: NodeUnderTest = try NodeUnderTest()
      let enrollment: Enrollment = Enrollment(NodeDirectory(node.directory))
      let request: String = try await enrollment.makeCredentialRequest(listen: Self.anywhere, advertise: nil)
      let package: JoinPackage = try await cluster.withClient { client in
        _ = try await client.makeDirectory("/site")
        return try await client.issueCredential(
          .process(services: ["sector", "filesystem"]), at: "/site/nas", request: request)
      }
      _ = try enrollment.join(package)
      // The first node of a site records the generation that it has begun.
      let file: String = "\(node.directory)/node.json"
      let learned: String = try "{\"generation\": 2," + String(contentsOfFile: file, encoding: .utf8).dropFirst()
      try learned.write(toFile: file, atomically: false, encoding: .utf8)
      _ = try enrollment.join(package)
      let state: Any = try JSONSerialization.jsonObject(with: Data(contentsOf: URL(filePath: file)))
      #expect((state as? [String: Any])?["generation"] as? Int == 2)
      withExtendedLifetime(node) {}
    }
  }

  @Test("The first process can renew its credential, too, and then uses the new one")
  func renewal() async throws {
    try await EmbeddedCluster.with { cluster in
      let enrollment = Enrollment(cluster.directory(0))
      let request = try await enrollment.makeCredentialRequest(listen: nil, advertise: nil)
      let package = try await cluster.withClient { client in
        try await client.issueCredential(
          .process(services: ["sector", "filesystem"]), at: "/node1", request: request, lifetime: .seconds(7_200),
          replaces: true)
      }
      _ = try enrollment.join(package)
      await cluster.stop(0)
      try await cluster.start(0)
      try await cluster.withClient { client in
        try await client.write([1, 2, 3], to: "/after")
        #expect(try await client.readAll("/after").bytes == [1, 2, 3])
      }
    }
  }
}
