// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import Synchronization
import TestSupport
import Testing

@testable import Trees

@Suite("Copying within the domain", .timeLimit(.minutes(5)))
struct TreeCopyTests {
  /// Returns the failures.
  private func copy(_ client: Client, _ pairs: (String, String)..., isRecursive: Bool = true) async throws -> [String] {
    let failures = Mutex<[String]>([])
    var copy = TreeCopy(client) { event in
      if case .failed(let error) = event { failures.withLock { $0.append(ErrorText.text(for: error)) } }
    }
    (copy.isRecursive, copy.replacesFiles, copy.mergesDirectories) = (isRecursive, true, true)
    try await copy.run(pairs.map { (RemotePath(text: $0), RemotePath(text: $1)) })
    return failures.withLock { $0 }
  }

  @Test("A copy never changes its original, also through links")
  func ontoItself() async throws {
    try await EmbeddedCluster.with { cluster in
      try await cluster.withClient { client in
        try await client.makeDirectory("/d")
        try await client.write([1], to: "/d/f")
        try await client.write([2], to: "/other")
        try await client.makeLink("/hard", to: "/d/f")
        try await client.makeSymbolicLink("/link", to: "d/f")
        try await client.makeSymbolicLink("/way", to: "d")
        for pair in [("/d", "/d"), ("/d", "/way/in"), ("/d/f", "/hard"), ("/link", "/d/f"), ("/d/f", "/way/f")] {
          #expect(try await self.copy(client, pair).count == 1, "\(pair)")
        }
        #expect(try await self.copy(client, ("/d/f", "/link"), isRecursive: false).count == 1)
        #expect(try await client.listPage("/d").entries.map(\.type) == [.file])
        #expect(try await self.copy(client, ("/link", "/new"), ("/other", "/new"), isRecursive: false).count == 1)
        #expect(try await client.readBytes("/new").bytes == [1])
        #expect(try await self.copy(client, ("/other", "/link"), isRecursive: false) == [])
        #expect(try await client.readBytes("/d/f").bytes == [2])
      }
    }
  }

  @Test("No copy changes the mode or group of /, by any name")
  func rootDirectory() async throws {
    try await EmbeddedCluster.with { cluster in
      let scratch = try Scratch()
      defer { withExtendedLifetime(scratch) {} }
      try await Shell(directory: scratch.path, profile: cluster.profileDirectory).succeed(
        "for mode in 700 770 777; do mkdir -m $mode $mode; echo text > $mode/f$mode; done")
      try await cluster.withClient { client in
        try await client.makeSymbolicLink("/top", to: "/")
        try await client.makeDirectory("/d", mode: 0o700)
        let before = try await client.stat("/")
        for (mode, destination) in [("700", "/"), ("770", "/top"), ("777", "/")] {
          let copy = UploadCopy(
            client: client, results: CopyResults(note: { _ in }, failed: { Issue.record($0) }),
            progress: ProgressLine("", total: nil, isQuiet: true), isRecursive: true, keepsAttributes: true,
            selection: CopySelection())
          let pair = UploadCopy.Pair(
            local: "\(scratch.path)/\(mode)", remote: RemotePath(text: destination), isDestinationExplicit: true)
          try await copy.run([pair])
          #expect(try await client.stat("/f\(mode)").size == 5)
        }
        #expect(try await self.copy(client, ("/d", "/")) == [])
        let after = try await client.stat("/")
        #expect(after.mode == before.mode && after.group == before.group)
      }
    }
  }

  @Test("A node makes new and replacing copies, and sends no content")
  func atNode() async throws {
    try await EmbeddedCluster.with(metrics: true) { cluster in
      try await cluster.withClient { client in
        let bytes = [UInt8](repeating: 7, count: 100_000)
        try await client.write(bytes, to: "/f")
        try await client.write([1], to: "/old")
        #expect(try await self.copy(client, ("/f", "/new"), ("/f", "/old"), isRecursive: false) == [])
        #expect(try await cluster.metric("blocktree_plain_bytes_sent_total", of: 0) == 0)
        for name in ["/new", "/old"] { #expect(try await client.readAll(name).bytes == bytes) }
      }
    }
  }

  @Test("A copy survives a new mode of its original, unless the mode closes it")
  func changedMode() async throws {
    try await EmbeddedCluster.with { cluster in
      try await cluster.withClient { client in
        let bytes: [UInt8] = (0..<2_200_000).map { (index: Int) -> UInt8 in UInt8(index % 251) }
        let info: FileInfo = try await client.write(bytes, to: "/f", mode: 0o644)
        let copier: EntryCopier = EntryCopier(client: client, isMove: false)
        try await client.setAttributes("/f", AttributeChanges(mode: 0o755))
        _ = try await copier.copyFile(RemotePath(text: "/f"), info, to: RemotePath(text: "/a"))
        let isEqual: Bool = try await client.readAll("/a").bytes == bytes
        #expect(isEqual)
        try await client.setAttributes("/f", AttributeChanges(mode: 0o600))
        await #expect(throws: CommandFailure.self) {
          try await copier.copyFile(RemotePath(text: "/f"), info, to: RemotePath(text: "/b"))
        }
      }
    }
  }

  @Test("A cancelled replacement leaves no temporary file")
  func cancelled() async throws {
    try await EmbeddedCluster.with { cluster in
      try await cluster.withClient { client in
        try await client.makeDirectory("/d")
        try await client.write([1], to: "/d/f")
        let replacement: Task<Void, Never> = Task {
          _ = try? await client.makeAndRename(RemotePath(text: "/d/f")) { beside in
            try await client.write([2], to: beside.text)
            withUnsafeCurrentTask { (task: UnsafeCurrentTask?) -> Void in task?.cancel() }
            throw CancellationError()
          }
        }
        await replacement.value
        #expect(try await client.listPage("/d").entries.map(\.name) == ["f"])
      }
    }
  }

  @Test("The cleanup waits for a temporary file only after a cancellation", arguments: [false, true])
  func lateTemporaryFile(isCancelled: Bool) async {
    let attempts = Atomic(0)
    await TemporaryFileRemoval.run(mayAppearLater: isCancelled) {
      if attempts.add(1, ordering: .relaxed).newValue == 1 { throw BlocktreeError(code: .notFound, message: "None.") }
    }
    let count = attempts.load(ordering: .relaxed)
    #expect(count == (isCancelled ? 2 : 1))
  }

  @Test("A copy opens nothing, and continues after an unreadable file")
  func rights() async throws {
    try await EmbeddedCluster.with { cluster in
      try await cluster.withClient { client in
        try await client.makeDirectory("/open", mode: 0o777)
        try await client.makeDirectory("/closed", mode: 0o700)
        try await client.makeDirectory("/t")
        for path in ["/closed/merged", "/t/a", "/t/z", "/open/replaced"] { try await client.write([1], to: path) }
        for path in ["/t/secret", "/open/kept"] { try await client.write([2], to: path, mode: 0o600) }
        #expect(try await self.copy(client, ("/closed", "/open"), ("/t/a", "/open/kept")) == [])
        #expect(try await self.copy(client, ("/t/secret", "/open/replaced"), isRecursive: false) == [])
        for name in ["merged", "kept", "replaced"] { #expect(try await client.stat("/open/\(name)").mode == 0o600) }
        try await withClient(cluster.addUser("/bob")) { bob throws in
          #expect(try await self.copy(bob, ("/t", "/open/t")).map { $0.prefix(10) } == ["/t/secret:"])
          #expect(try await bob.listPage("/open/t").entries.map(\.name).sorted() == ["a", "z"])
          #expect(try await bob.stat("/open/t/a").owner == "/bob")
        }
      }
    }
  }
}
