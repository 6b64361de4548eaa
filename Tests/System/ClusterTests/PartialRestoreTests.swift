// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import Foundation
import TestSupport
import Testing

@Suite("Restoring one of two clusters", .needsMake, .timeLimit(.minutes(15)), .timed)
struct PartialRestoreTests {
  private static func restore(_ member: Int, generation: Int, from backup: String, in cluster: DaemonCluster)
    async throws
  {
    try await cluster.stop(member)
    try FileManager.default.removeItem(atPath: "\(cluster.directory(member))/generation-\(generation)")
    try await Self.btnode(["restore", "--backup", backup], member, cluster)
  }

  /// Runs a command with the root key, and then starts the process.
  private static func btnode(_ arguments: [String], _ member: Int, _ cluster: DaemonCluster) async throws {
    let options: [String] = ["--dir", cluster.directory(member), "--root-key", "\(cluster.directory(0))/root-key.pem"]
    _ = try await Program.succeed("btnode", arguments + options)
    try await cluster.start(member)
  }

  /// Loses the root node's directory, apart from the root key and the owner's profile.
  @discardableResult
  private static func restoreRootWithNewKeys(from backup: String, in cluster: DaemonCluster) async throws -> Program.End
  {
    let (directory, lost): (String, String) = (cluster.directory(0), "\(cluster.directory(0))-lost")
    try await cluster.stop(0)
    try FileManager.default.moveItem(atPath: directory, toPath: lost)
    let end: Program.End = try await Program.succeed(
      "btnode", ["restore", "--dir", directory, "--backup", backup, "--root-key", "\(lost)/root-key.pem"])
    try FileManager.default.moveItem(atPath: "\(lost)/root-key.pem", toPath: "\(directory)/root-key.pem")
    try await cluster.start(0)
    return end
  }

  private static func expectFile(in cluster: DaemonCluster) async throws {
    try await eventually("the site's file is listed") {
      (try? await cluster.btrpc("ls", "/site"))?.contains("file") == true
    }
    let bytes: [UInt8] = try await cluster.withClient { try await $0.readAll("/site/file").bytes }
    #expect(bytes == [1])
  }

  @Test("A site's file survives older backups of the site and of its parent")
  func site() async throws {
    try await DaemonCluster.with(1) { cluster in
      let prefix: String = cluster.directory(0)
      try await cluster.btrpc("cluster", "backup", "\(prefix)-first")
      try await cluster.btrpc("mkdir", "/site")
      let site: Int = try await cluster.add(1, to: "/site")[0]
      try await cluster.btrpc("cluster", "backup", "\(prefix)-parent")
      try await cluster.withClient { _ = try await $0.write([1], to: "/site/file") }
      try await cluster.btrpc("cluster", "backup", "\(prefix)-site", "--path", "/site")
      try await cluster.btrpc("rekey", "/", "--wait")

      try await Self.restore(site, generation: 2, from: "\(prefix)-site", in: cluster)
      try await Self.expectFile(in: cluster)
      try await Self.restore(0, generation: 1, from: "\(prefix)-parent", in: cluster)
      try await Self.expectFile(in: cluster)

      try await cluster.stop(site)
      try await Self.restore(0, generation: 1, from: "\(prefix)-first", in: cluster)
      for directory in ["/takes-the-id", "/site"] { try await cluster.btrpc("mkdir", directory) }
      try await cluster.changeServices(of: site, to: "sector,filesystem")
      let early = try await Program.run("btnode", ["run", "--dir", cluster.directory(site)])
      #expect(early.status != 0)
      try await Self.btnode(["reattach"], site, cluster)
      try await Task.sleep(for: .seconds(7))
      let names: [String] = try await cluster.btrpc("ls", "/site")
      #expect(!names.contains("file"))
      try await cluster.btrpc("chmod", "0700", "/site")
      try await Self.expectFile(in: cluster)

      try await cluster.btrpc("node", "drain", "/site", "--wait")
      try await cluster.stop(site)
      try await Self.restore(0, generation: 1, from: "\(prefix)-first", in: cluster)
      try await cluster.btrpc("mkdir", "/site")
      try await cluster.changeServices(of: site, to: "sector,filesystem")
      try await Self.btnode(["reattach"], site, cluster)
      try await cluster.btrpc("chmod", "0700", "/site")
      try await Self.expectFile(in: cluster)
    }
  }

  @Test("The manual's steps bring back a storage-only site's file after its parent got new keys")
  func storageOnlySite() async throws {
    try await DaemonCluster.with(1) { cluster in
      let prefix: String = cluster.directory(0)
      try await cluster.btrpc("mkdir", "/site")
      let disk: Int = try await cluster.add(1, to: "/site", services: "sector")[0]
      try await cluster.btrpc("cluster", "backup", "\(prefix)-parent")
      try await cluster.withClient { _ = try await $0.write([1], to: "/site/file") }
      try await Self.restoreRootWithNewKeys(from: "\(prefix)-parent", in: cluster)
      try await eventually("the node names the remedy") {
        cluster.logText(0).contains("docs/recovery.md#files-are-missing-at-a-site")
      }
      await #expect {
        _ = try await cluster.withClient { try await $0.drain("/site") }
      } throws: { ($0 as? BlocktreeError)?.metadata["cause"] == "HIDDEN_FILES" }

      let helper: Int = try await cluster.add(1, to: "/site")[1]
      try await cluster.btrpc("cluster", "backup", "\(prefix)-site", "--path", "/site")
      try await cluster.stop(disk)
      try await Self.restore(helper, generation: 2, from: "\(prefix)-site", in: cluster)
      try await Program.succeed("btnode", ["rejoin", "--dir", cluster.directory(disk)])
      try await cluster.start(disk)
      try await cluster.settle("/site")
      try await Self.expectFile(in: cluster)

      try await cluster.btrpc("node", "remove", cluster.path(of: helper))
      await cluster.kill(helper)
      cluster.forget(helper)
      try await Self.expectFile(in: cluster)
    }
  }

  @Test("Copying from a site's backup fails if the parent's backup lacks a name that the reader needs")
  func unnamedFile() async throws {
    try await DaemonCluster.with(1) { cluster in
      let prefix: String = cluster.directory(0)
      try await cluster.btrpc("mkdir", "/site")
      _ = try await cluster.add(1, to: "/site")
      try await cluster.withClient { _ = try await $0.write([1], to: "/site/file") }
      // Ann gets her key after the site's backup, so it has no copies of names for her, like one from before 1.2.
      try await cluster.btrpc("user", "add", "/ann", "--create-profile", "\(prefix)-ann")
      try await cluster.btrpc("cluster", "backup", "\(prefix)-site", "--path", "/site")
      try await cluster.btrpc("grant", "/", "/ann", "--key")
      try await cluster.btrpc("cluster", "backup", "\(prefix)-matching")
      try await cluster.btrpc("rm", "--permanent", "/site/file")
      try await cluster.btrpc("cluster", "backup", "\(prefix)-later")

      let options: [String] = ["--with", "\(prefix)-site", "--profile", "\(prefix)-ann"]
      try await Program.succeed("btrpc", ["backup", "get", "\(prefix)-matching", "/site", "\(prefix)-all"] + options)
      let end: Program.End = try await Program.run(
        "btrpc", ["backup", "get", "\(prefix)-later", "/site", "\(prefix)-some"] + options)
      #expect(end.status == 1 && end.errors.contains("/site: skipped 1 of the files"), "\(end)")
      let one: Program.End = try await Program.run(
        "btrpc", ["backup", "get", "\(prefix)-later", "/site/file", "\(prefix)-one"] + options)
      #expect(one.status == 1 && one.errors.contains("may have it") && one.errors.contains("--root-key"), "\(one)")
    }
  }

  @Test("A new process gets the key of a cut-off directory from the owner's profile")
  func cutOff() async throws {
    try await DaemonCluster.with(1) { cluster in
      let backup: String = "\(cluster.directory(0))-backup"
      try await cluster.btrpc("mkdir", "/site")
      try await cluster.withClient { _ = try await $0.write([1], to: "/site/file") }
      for holder in ["/owner", cluster.path(of: 0)] { try await cluster.btrpc("grant", "/site", holder, "--key") }
      try await cluster.btrpc("revoke", "/site", "--parent")
      try await cluster.btrpc("mkdir", "/closed")
      try await cluster.btrpc("grant", "/closed", cluster.path(of: 0), "--key")
      try await cluster.btrpc("revoke", "/closed", "--parent")
      try await cluster.btrpc("cluster", "backup", backup)
      let end: Program.End = try await Self.restoreRootWithNewKeys(from: backup, in: cluster)
      #expect((end.lines.joined() + end.errors).contains("directory /closed stays closed"), "\(end)")
      try await Self.expectFile(in: cluster)
    }
  }
}
