// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import Foundation
import Node
import TestSupport
import Testing
import Trust

/// The keys and certificates of a caller of each kind.
struct People {
  let root: RootCertificate
  let identities: [Party: Domain.Identity]
  let directoryOwner: Profile
  let removedCredential: [UInt8]

  init(in cluster: EmbeddedCluster, gateway: Int, neighbour: Int, hasDevices: Bool, by owner: Client) async throws {
    let profile = try cluster.profile
    self.root = profile.root
    self.directoryOwner = try await cluster.addUser("/dora")
    var identities: [Party: Domain.Identity] = [
      .rootOwner: try Self.identity(profile), .directoryOwner: try Self.identity(self.directoryOwner),
      .gateway: try Self.identity(ofProcess: gateway, in: cluster),
      .neighbour: try Self.identity(ofProcess: neighbour, in: cluster),
    ]
    for (caller, path) in [
      (Party.person, "/ann"), (.keyHolder, "/kim"), (.guest, "/site/people/gus"), (.removed, "/rex"),
    ] {
      identities[caller] = try Self.identity(try await cluster.addUser(path))
    }
    // This directory is closed later.
    _ = try await cluster.addUser("/safe/zoe")
    // The first device needs an answer from every process.
    if hasDevices {
      identities[.device] = try Self.identity(try await cluster.addDevice("laptop", of: "/owner"))
      identities[.login] = try Self.identity(try await cluster.addDevice("web", of: "/owner", isLogin: true))
    }
    // Only the identities of these processes are needed: they never run.
    for (caller, marks) in [(Party.process, ["sector", "filesystem"]), (.store, ["sector"])] {
      let process = try await cluster.enroll(in: "/", services: marks)
      identities[caller] = try Self.identity(ofProcess: process, in: cluster)
    }
    self.removedCredential = try #require(try await owner.readCredential("/rex"))
    try await owner.removeCredential("/rex")

    let other = try await NodeUnderTest.initialized()
    identities[.foreigner] = try Self.identity(try Profile(contentsOf: "\(other.directory)/profile"))
    self.identities = identities
  }

  private static func identity(_ profile: Profile) throws -> Domain.Identity {
    let caller = try #require(profile.caller)
    return .init(path: "\(caller.credential.actingPath)", chain: caller.credential.chain, key: caller.keys.signing)
  }

  private static func identity(ofProcess member: Int, in cluster: EmbeddedCluster) throws -> Domain.Identity {
    let directory = cluster.directory(member)
    let file = try CredentialFile(bytes: Array(Data(contentsOf: URL(filePath: directory.credential))))
    return .init(path: cluster.path(of: member), chain: file.chain, key: try KeyFile.load(from: directory.key).signing)
  }
}
