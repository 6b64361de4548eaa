// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import GRPCCore
import SwiftProtobuf
import TestSupport
import Testing
import Transport
import Trust

extension EverydayWork {
  private static let plainBytes = "blocktree_plain_bytes_sent_total"
  private static let large = Array(repeatElement(Array(UInt8(0)..<251), count: 12_500).joined())

  /// The nodes that may serve a client that makes changes. Our client goes from a follower to the leader for them.
  private var serversOfWriters: Set<Int> {
    self.folder.topology == .follower ? Set(self.cluster.members) : [self.folder.server]
  }

  /// The intended node serves the users, no other node sees plain text, and the intended cluster stores the files.
  func route() async throws {
    let (nodes, stores) = (self.cluster.runningNodes, self.cluster.site(self.folder.topology.storingDirectory))
    let writers = try await self.cluster.writers(among: nodes) { try await self.put("text", "probe") }
    #expect(writers.isSubset(of: self.serversOfWriters))

    let file = try await self.ann.write(Self.large, to: self.path("large"))
    #expect(file.owner == "/ann")
    #expect(try await self.cluster.status(of: stores[0]).generation == file.id.generation)
    func read() async throws {
      let sent = try await self.cluster.growth(of: Self.plainBytes, at: nodes) {
        let isIntact = try await self.bob.readAll(self.path("large")).bytes == Self.large
        #expect(isIntact)
      }
      #expect(sent == [self.folder.server: Self.large.count])
    }
    if stores.contains(self.folder.server) { return try await read() }
    let sealed = try await self.cluster.growth(of: "blocktree_sealed_bytes_sent_total", at: stores, during: read)
    #expect(sealed.values.reduce(0, +) >= Self.large.count)
  }

  /// A gRPC client that follows no redirects can work at the intended node. A follower must forward its commits.
  func plainClient() async throws {
    try await eventually("no election disturbs the calls") {
      try await self.cluster.transferLeadership(to: 0)
      let term = try await self.cluster.status(of: 0).term
      let name = "plain-\(UUID())"
      do {
        let writers = try await self.cluster.writers(among: self.cluster.runningNodes) {
          try await self.changeWithPlainClient(self.path(name))
        }
        #expect(writers == [self.folder.server])
      } catch let error as RPCError where error.code == .unavailable {
        return false
      }
      #expect(try await self.text("\(name)/final") == "text")
      return try await self.cluster.status(of: 0).term == term
    }
  }

  private func changeWithPlainClient(_ directory: String) async throws {
    try await self.cluster.withConnection(to: self.folder.server, as: self.folder.ann) { connection in
      let files = Blocktree_V1_FilesystemService.Client(wrapping: connection.client)
      _ = try await files.makeDirectory(.with { $0.path = directory })
      let request = Blocktree_V1_WriteRequest.with {
        ($0.header.path, $0.header.writeMode, $0.data) = ("\(directory)/draft", .create, Data("text".utf8))
      }
      _ = try await files.write { try await $0.write(request) }
      _ = try await files.rename(.with { ($0.from, $0.to) = ("\(directory)/draft", "\(directory)/final") })
    }
  }

  /// `--path` names the nearest cluster, also for a path deep below its directory.
  func clusterOfPath() async throws {
    try await self.ann.makeDirectory(self.path("deep/deeper"), makesParents: true)
    for path in [self.folder.path, self.path("deep/deeper")] {
      let home = try await self.ann.cluster(serving: path).home
      #expect(home.description == self.folder.topology.servingDirectory, "\(path)")
    }
  }

  private struct WebAddresses: Decodable {
    struct WebDAV: Decodable { let url, user, password: String }

    let webDAV: WebDAV
  }

  func webDAV() async throws {
    let profile = self.folder.ann.directory
    let start = try #require(self.folder.ann.startingPoints.first).address
    let web = try Program(
      "btrpc", ["--profile", profile, "--address", "\(start)", "--json", "web", "--no-browser", self.folder.path])
    defer { web.killAll() }
    var addresses: WebAddresses?
    try await eventually("btrpc web prints its address") {
      guard web.isRunning else { throw TestError("btrpc web has ended: \(web.errors)") }
      addresses = try? JSONDecoder().decode(WebAddresses.self, from: web.output)
      return addresses != nil
    }
    let (dav, scratch) = (try #require(addresses).webDAV, try Scratch())
    let sent = try await self.cluster.growth(of: Self.plainBytes, at: self.cluster.runningNodes) {
      try await Shell(directory: scratch.path, profile: profile).succeed(
        """
        url='\(dav.url.dropLast())\(self.folder.path)'
        dav() { curl --silent --show-error --fail-with-body --user '\(dav.user):\(dav.password)' "$@"; }
        for text in first second; do printf $text > file; dav --upload-file file $url/dav-draft; done
        dav --request MOVE --header "Destination: $url/dav-final" $url/dav-draft
        dav $url/dav-final | cmp - file
        dav --request MKCOL $url/dav-folder
        dav --request PROPFIND --header 'Depth: 1' $url/ > listing
        grep --quiet dav-final listing; grep --quiet dav-folder listing
        dav --request DELETE $url/dav-final
        """)
    }
    withExtendedLifetime(scratch) {}
    #expect(Set(sent.keys).isSubset(of: self.serversOfWriters))
    let items = try await self.trashItems("dav-draft") + self.trashItems("dav-final")
    #expect(items.count == 2, "the first version and the deleted file")
  }

  /// A running client continues after the restart of each node, and new clients take the intended route again.
  func restarts() async throws {
    try await self.put("kept", "before-restarts")
    for node in self.cluster.runningNodes {
      await self.cluster.stop(node)
      try await self.cluster.start(node)
      let name = "after-restart-\(node)"
      try await retryingOutages("the client continues after the restart of \(self.cluster.path(of: node))") {
        try await self.put(name, name)
        #expect(try await self.text(name) == name)
        #expect(try await self.text("before-restarts") == "kept")
      }
      if self.folder.topology == .storageOnlyMember {
        try await eventually("the node with keys leads") { try await self.cluster.leader() == 0 }
      }
    }
    try await retryingOutages("new clients are served") { try await Self.with(self.folder) { try await $0.route() } }
  }
}
