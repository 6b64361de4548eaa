// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import TestSupport
import Testing

/// A way to store and reach a folder. Users should not notice which one they have.
package enum Topology: CaseIterable, Sendable {
  case loneNode
  /// The users start at a follower of three nodes.
  case follower
  /// The root cluster has a storage-only member, which has been its leader.
  case storageOnlyMember
  /// The users start at a gateway in the root directory.
  case rootGateway
  /// The users start at a gateway in a directory that the root cluster stores.
  case gateway
  case site
  /// The folder is a site's top directory: the parent cluster stores the names, and the site stores the files.
  case siteTop
  /// The folder is older than its site: the site serves it, and the parent cluster stores it.
  case olderFolder
  /// The site has a gateway beside its full node. The gateway comes first by name and by age.
  case siteWithGateway
  case storageOnlySite
  case storageOnlySiteWithGateway
  case keyIsolatedSite
  /// The folder is in a site below another site.
  case nestedSite
  /// The folder was created in a site, which was then drained and removed.
  case drainedSite

  /// Creates a domain with this topology, and calls `body` with an empty folder in it. The domain has the newest format
  /// level, and a trash rule on `/`.
  package func with(_ body: (WorkingFolder) async throws -> Void) async throws {
    try await EmbeddedCluster.with(metrics: true) { cluster in
      let (ann, bob) = (try await cluster.addUser("/ann"), try await cluster.addUser("/bob"))
      try await cluster.withClient { owner in
        try await owner.setAttributes("/", AttributeChanges(trash: .kept(seconds: 86_400)))
        try await owner.makeDirectory("/office")
      }
      try await Self.makeFolder(WorkingFolder.outside, in: cluster)
      let isFolderFirst = self == .siteTop || self == .olderFolder
      if isFolderFirst { try await Self.makeFolder(self.folder, in: cluster) }
      let server = try await self.addNodes(to: cluster)
      if !isFolderFirst { try await Self.makeFolder(self.folder, in: cluster) }
      if self == .drainedSite { try await Self.removeSite(of: cluster) }
      try await cluster.withClient { owner in
        try await eventually("the cluster knows who may operate it") {
          (try? await owner.cluster(serving: self.servingDirectory).spaceLimits()) != nil
        }
      }
      // No node redirects clients to a follower, or to a gateway whose directory has no cluster.
      let start = [.follower, .rootGateway, .gateway].contains(self) ? server : 0
      try await body(
        WorkingFolder(
          topology: self, cluster: cluster, server: server, ann: cluster.profile(ann, startingFrom: [start]),
          bob: cluster.profile(bob, startingFrom: [start]), owner: cluster.profile(startingFrom: 0)))
    }
  }

  var folder: String { self == .nestedSite ? "/office/lab/work" : "/office/work" }

  /// The directory of the nearest cluster at or above the folder.
  package var servingDirectory: String {
    switch self {
    case .loneNode, .follower, .storageOnlyMember, .rootGateway, .gateway, .drainedSite: "/"
    case .site, .olderFolder, .siteWithGateway, .storageOnlySite, .storageOnlySiteWithGateway, .keyIsolatedSite:
      "/office"
    case .siteTop: self.folder
    case .nestedSite: "/office/lab"
    }
  }

  /// The directory of the cluster that stores the folder's new files.
  package var storingDirectory: String { self == .olderFolder ? "/" : self.servingDirectory }

  /// - Returns: the node that will serve the folder.
  private func addNodes(to cluster: EmbeddedCluster) async throws -> Int {
    switch self {
    case .loneNode: return 0
    case .follower: return try await cluster.add(2, to: "/")[1]
    case .storageOnlyMember:
      try await cluster.add(1, to: "/", services: ["sector"])
      try await cluster.lendLeadership(to: 1, until: 0)
      return 0
    case .rootGateway: return try await cluster.addGateway()
    case .gateway: return try await cluster.addGateway(to: "/office")
    case .site, .siteTop, .olderFolder: return try await cluster.add(1, to: self.servingDirectory)[0]
    case .siteWithGateway:
      let gateway = try await cluster.enroll(in: "/office", services: ["filesystem"])
      let site = try await cluster.add(1, to: "/office")
      try await cluster.start(gateway)
      return site[0]
    case .storageOnlySite:
      try await cluster.add(1, to: "/office", services: ["sector"])
      return 0
    case .storageOnlySiteWithGateway:
      try await cluster.add(1, to: "/office", services: ["sector"])
      return try await cluster.addGateway(to: "/office")
    case .keyIsolatedSite:
      let site = try await cluster.add(1, to: "/office")
      try await cluster.withClient { owner in
        try await owner.grant("/office", to: "/owner", permission: 7, withKey: true)
        try await owner.setCutOff("/office", true)
        try await owner.waitForEnd(of: #require(try await owner.rekey("/office").task))
      }
      return site[0]
    case .nestedSite:
      try await cluster.add(1, to: "/office")
      try await cluster.withClient { _ = try await $0.makeDirectory("/office/lab") }
      return try await cluster.add(1, to: "/office/lab")[0]
    case .drainedSite:
      try await cluster.add(1, to: "/office")
      return 0
    }
  }

  private static func makeFolder(_ path: String, in cluster: EmbeddedCluster) async throws {
    try await cluster.withClient { owner in
      // A new site may not serve yet.
      try await retryingOutages("\(path) is created") { try await owner.makeDirectory(path, makesParents: true) }
      try await owner.setAttributes(path, AttributeChanges(owner: "/ann"))
      // Adding a node or user there needs write permission.
      try await owner.grant(path, to: "/owner", permission: 7)
    }
  }

  private static func removeSite(of cluster: EmbeddedCluster) async throws {
    try await cluster.withClient { owner in
      try await owner.waitForEnd(of: owner.drain("/office"))
      for node in cluster.site("/office") {
        await cluster.stop(node)
        try await owner.removeCredential(cluster.path(of: node))
      }
    }
  }
}
