// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import Synchronization
import TestSupport
import Testing

@testable import Trees

@Suite("Edits at the destination during a copy with --update", .timeLimit(.minutes(10)))
struct KeepNewerTests {
  private static let edit = Array("edit".utf8)

  private final class Messages: Sendable {
    let notes = Mutex<[String]>([])

    var skippedNames: [String] {
      self.notes.withLock { $0 }.filter { $0.contains("skipped") }
        .compactMap { LocalPath.name(of: String($0.prefix { $0 != ":" })) }.sorted()
    }

    func makeResults() -> CopyResults {
      CopyResults(note: { note in self.notes.withLock { $0.append(note) } }, failed: { Issue.record($0) })
    }
  }

  /// Calls `body` with the local directory `t`, which has each kind of file.
  private func withTree(date: String = "2020-01-01", _ body: (Client, String) async throws -> Void) async throws {
    try await EmbeddedCluster.with { cluster in
      let scratch = try Scratch()
      defer { withExtendedLifetime(scratch) {} }
      try await Shell(directory: scratch.path, profile: cluster.profileDirectory).succeed(
        """
        umask 022; mkdir t; cd t
        for name in small new locked hard1; do echo source > $name; done
        head -c 3000000 /dev/urandom > large; truncate -s 5M sparse; chmod 444 locked
        ln hard1 hard2; ln hard1 hard3; ln -s small link; touch -h -d \(date) *
        """)
      try await cluster.withClient { try await body($0, scratch.path + "/t") }
    }
  }

  @Test("put replaces only the files that it has compared", arguments: [false, true])
  func upload(isEdited: Bool) async throws {
    try await self.withTree(date: "tomorrow") { client, tree in
      let names = try LocalFile.list(tree)
      let pairs = names.map {
        UploadCopy.Pair(local: "\(tree)/\($0)", remote: RemotePath(text: "/\($0)"), isDestinationExplicit: false)
      }
      for name in names {
        if name == "small", !isEdited {
          _ = try await client.makeSymbolicLink("/small", to: "missing")
        } else if name != "new" {
          try await client.write([1], to: "/\(name)", mode: 0o644)
        }
      }
      let edited = isEdited ? names.filter { $0 != "hard1" && $0 != "hard3" } : []
      var selection = CopySelection()
      selection.isUpdate = true
      let messages = Messages()
      var copy = UploadCopy(
        client: client, results: messages.makeResults(), progress: ProgressLine("", total: nil, isQuiet: true),
        isRecursive: true, keepsAttributes: true, selection: selection)
      copy.afterComparing = {
        for name in edited {
          // An append keeps the file's id, and a replacement does not.
          try await client.write(Self.edit, to: "/\(name)", name == "small" ? .append : .replace)
        }
      }
      try await copy.run(pairs)

      #expect(messages.skippedNames == edited)
      for name in names {
        if edited.contains(name) {
          #expect(try await client.readBytes("/\(name)").bytes == (name == "small" ? [1] : []) + Self.edit)
        } else {
          let original = try LocalFile.describe("\(tree)/\(name)")
          #expect(try await client.stat("/\(name)", followsLink: false).modified == original.modified, "\(name)")
        }
      }
      #expect(try await client.listPage("/").entries.allSatisfy { !$0.name.hasPrefix(".btrpc") })
    }
  }

  /// Edits local files before the first transfer, when all of them have been compared.
  private final class EditingSource: DownloadSource {
    let client: Client
    let paths: Mutex<[String]>
    var batchClient: Client? { nil }

    init(_ client: Client, editing paths: [String]) {
      self.client = client
      self.paths = Mutex(paths)
    }

    private func edit() throws {
      try self.paths.withLock { paths in
        for path in paths { try LocalFile.writeWhole(KeepNewerTests.edit, to: path, mode: 0o644, modified: nil) }
        paths = []
      }
    }

    func stat(_ path: String, followsLink: Bool) async throws -> FileInfo {
      try await self.client.stat(path, followsLink: followsLink)
    }

    func entries(of directory: String) async throws -> [DirectoryEntry] { try await self.client.entries(of: directory) }

    func readSymbolicLink(_ path: String) async throws -> String {
      try self.edit()
      return try await self.client.readSymbolicLink(path)
    }

    func readSmallFiles(
      _ files: [(path: String, size: Int)], sharesStream: Bool
    ) async -> [Result<FileBytes, any Error>] {
      do { try self.edit() } catch { Issue.record(error) }
      return await self.client.readSmallFiles(files, sharesStream: sharesStream)
    }

    func downloadFile(
      _ path: String, toFile destination: String, _ options: LocalWriteOptions, progress: (@Sendable (UInt64) -> Void)?
    ) async throws -> FileInfo {
      try self.edit()
      return try await self.client.downloadFile(path, toFile: destination, options, progress: progress)
    }
  }

  @Test("get replaces only the files that it has compared")
  func download() async throws {
    try await self.withTree { client, tree in
      func get(_ remote: String, to local: String, editing names: [String]) async throws {
        var selection = CopySelection()
        selection.isUpdate = true
        let messages = Messages()
        try await DownloadCopy(
          source: EditingSource(client, editing: names.map { "\(tree)/\($0)" }), results: messages.makeResults(),
          progress: ProgressLine("", total: nil, isQuiet: true), isRecursive: true, followsNamedLinks: false,
          keepsAttributes: true, selection: selection
        ).run([(RemotePath(text: remote), local)])
        #expect(messages.skippedNames == names)
        for name in names { #expect(try read(name) == Self.edit, "\(name)") }
      }
      func read(_ name: String) throws -> [UInt8]? {
        try LocalFile.readWholeIfSmall("\(tree)/\(name)", limit: 100, followsLink: false)
      }
      try await client.makeDirectory("/d")
      for name in ["small", "large", "added", "first"] { try await client.write([1], to: "/d/\(name)") }
      try await client.makeLink("/d/sparse", to: "/d/first")
      try await client.makeSymbolicLink("/d/new", to: "small")
      try await get("/d", to: tree, editing: ["added", "new", "small", "sparse"])
      #expect(try read("large") == [1] && read("first") == [1])
      // A named file with hard links is overwritten in place.
      try await get("/d/small", to: tree + "/hard1", editing: ["hard1"])
    }
  }
}
