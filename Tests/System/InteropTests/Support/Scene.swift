// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import TestSupport
import Testing
import Trust

/// A running node, its callers, and certificates that do not verify. `python/checks.py` describes the scene's
/// directory, and reads it, too.
final class Scene: Sendable {
  @TaskLocal private static var open: Scene?
  /// The scene of ``Workplace/share``.
  @TaskLocal static var sharing: Scene?

  /// The scene of the running suite.
  static var current: Scene { get throws { try #require(Self.open) } }

  private let node: NodeUnderTest

  var directory: String { self.node.scratch.path }
  var owner: Profile { get throws { try Profile(contentsOf: "\(self.directory)/node/profile") } }
  /// `host:port` of the node.
  var address: String { get throws { try "\(#require(self.owner.startingPoints.first).address)" } }

  /// The DNS name under which ordinary TLS stacks know the process at a path.
  func dnsName(_ path: String) throws -> String {
    try DomainPath(domain: self.owner.root.domain, path: TreePath(parsing: path)).dnsName
  }

  private init(_ node: NodeUnderTest) { self.node = node }

  // MARK: Start and end

  /// Runs the tests of a suite with one scene. Fails if the node does not end with status 0, or has logged an internal
  /// fault.
  static func with(settings: [String: String], _ body: () async throws -> Void) async throws {
    let scene = Scene(try await NodeUnderTest.initialized())
    let node = try await scene.node.start(environment: settings)
    try "\(node.id)".write(toFile: "\(scene.directory)/pid", atomically: true, encoding: .utf8)
    try await scene.prepare()
    try await Self.$open.withValue(scene) { try await body() }
    let faults = try await node.stop().errors.split(separator: "\n").filter { $0.contains("fault in a call") }
    #expect(faults.isEmpty, "\(faults.joined(separator: "\n"))")
  }

  private func prepare() async throws {
    let foreign = "\(self.directory)/foreign"
    try await Program.succeed(
      "btnode", ["init", "--dir", foreign, "--listen", "127.0.0.1:0", "--root-key-to", "\(foreign)-root-key.pem"])
    try await Program.succeed(
      "btrpc",
      [
        "user", "add", "--profile", "\(self.directory)/node/profile", "/alice", "--create-profile",
        "\(self.directory)/alice",
      ])
    try self.write(self.expired(), to: "expired")
    try self.write(self.stray("/owner", .user), to: "sibling")
    try self.write(self.credential(.user, "/never-added"), to: "unknown")
  }

  // MARK: Python

  /// Runs a Python script of these tests.
  func python(_ script: String, _ arguments: [String]) async throws -> Program.End {
    try await Program.run(
      Installed.python, ["\(Installed.clients)/python/\(script)"] + arguments, environment: self.pythonEnvironment)
  }

  var pythonEnvironment: [String: String] {
    ["PYTHONDONTWRITEBYTECODE": "1", "GRPC_VERBOSITY": "NONE"]
  }

  /// Runs one check of a script, and fails with its output.
  func check(_ script: String, _ name: String) async throws {
    let end = try await self.python(script, [self.directory, name])
    #expect(end.status == 0 && end.output == "ok \(name)\n", "\(end.output)\(end.errors)")
  }

  /// The names of a script's checks.
  func checks(_ script: String) async throws -> [String] {
    try await self.python(script, ["--list"]).output.split(separator: "\n").map(String.init)
  }

  // MARK: Certificates

  /// A chain and the keys that it certifies.
  struct Identity {
    let chain: CertificateChain
    let keys = PrincipalKeys()

    init(_ issue: (VerifyingKey) throws -> CertificateChain) rethrows {
      self.chain = try issue(self.keys.signing.verifyingKey)
    }
  }

  private static let hour = Duration.seconds(3600)

  /// The owner's authority for the whole domain.
  func authority() throws -> CertificateAuthority {
    let profile = try self.owner
    let held = try #require(profile.authority)
    return try CertificateAuthority(key: held.keys.signing, chain: held.chain, root: profile.root, at: .now)
  }

  func credential(_ kind: VerifiedCredential.PrincipalKind, _ path: String) throws -> Identity {
    try Identity { key in
      try self.authority().issueCredential(
        kind, at: TreePath(parsing: path), key: key, validity: Validity(from: .now, lifetime: Self.hour))
    }
  }

  /// A credential for a process, issued by an authority for `/b`.
  func below(_ path: String) throws -> Identity {
    let validity = Validity(from: .now, lifetime: Self.hour)
    let authorityKey = SigningKey()
    let chain = try self.authority().issueAuthority(
      for: TreePath(parsing: "/b"), key: authorityKey.verifyingKey, validity: validity)
    let authority = try CertificateAuthority(key: authorityKey, chain: chain, root: self.owner.root, at: .now)
    return try Identity { key in
      try authority.issueCredential(.process, at: TreePath(parsing: path), key: key, validity: validity)
    }
  }

  /// A credential at a path in the root directory, issued by an authority for `/b`. Our own code does not issue one, so
  /// the authority's key issues it as an authority for `/`, and the chain then shows the certificate for `/b`.
  func stray(_ path: String, _ kind: VerifiedCredential.PrincipalKind) throws -> Identity {
    let validity = Validity(from: .now, lifetime: Self.hour)
    let authorityKey = SigningKey()
    func chain(_ directory: String) throws -> CertificateChain {
      try self.authority().issueAuthority(
        for: TreePath(parsing: directory), key: authorityKey.verifyingKey, validity: validity)
    }
    let rightful = try CertificateAuthority(key: authorityKey, chain: chain("/"), root: self.owner.root, at: .now)
    return try Identity { key in
      let leaf = try rightful.issueCredential(kind, at: TreePath(parsing: path), key: key, validity: validity)
      return try CertificateChain([leaf.certificates[0]] + chain("/b").certificates)
    }
  }

  private func expired() throws -> Identity {
    try Identity { key in
      try self.authority().issueCredential(
        .user, at: TreePath(parsing: "/owner"), key: key,
        validity: Validity(notBefore: .now - 7200, notAfter: .now - 3600))
    }
  }

  /// Writes a certificate chain and its key as files that TLS stacks load.
  @discardableResult
  func write(_ identity: Identity, to name: String) throws -> (chain: String, key: String) {
    let directory = "\(self.directory)/\(name)"
    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    let files = (chain: "\(directory)/credential.pem", key: "\(directory)/key.pem")
    try identity.chain.pemRepresentation.write(toFile: files.chain, atomically: true, encoding: .utf8)
    try KeyFile.create(identity.keys, at: files.key)
    return files
  }
}

/// Gives a suite a scene of its own.
struct SceneTrait: SuiteTrait, TestScoping {
  /// The node's settings, by environment variable.
  let settings: [String: String]
  let hasShare: Bool

  func provideScope(
    for test: Test, testCase: Test.Case?, performing body: @concurrent @Sendable () async throws -> Void
  ) async throws {
    guard self.hasShare else { return try await Scene.with(settings: self.settings, body) }
    try await Scene.with(settings: self.settings) {
      let scene = try Scene.current
      try await Shell(directory: scene.directory, profile: "\(scene.directory)/node/profile").succeed(
        """
        btrpc mkdir -p -m 0700 \(Workplace.share)
        btrpc share add \(Workplace.share) \(Workplace.share.person)
        """)
      try await Scene.$sharing.withValue(scene) { try await Scene.with(settings: self.settings, body) }
    }
  }
}

extension Trait where Self == SceneTrait {
  static func scene(_ settings: [String: String] = [:], withShare: Bool = false) -> Self {
    SceneTrait(settings: settings, hasShare: withShare)
  }
}
