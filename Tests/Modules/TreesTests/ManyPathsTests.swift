// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import Synchronization
import TestSupport
import Testing
import Trees
import Trust

@Suite("Commands with many paths", .timeLimit(.minutes(5)))
struct ManyPathsTests {
  private final class CountedOperations: FileOperations {
    let client: Client
    let count = Mutex(0)

    init(_ client: Client) { self.client = client }

    var domain: String { self.client.domain }

    func perform(_ request: FileRequest) async throws -> FileResponse {
      self.count.withLock { $0 += 1 }
      return try await self.client.perform(request)
    }
  }

  /// Calls `body` with the owner, and a shell in which `/t` is a directory with a trash.
  private func withDomain(_ body: (Client, Shell, EmbeddedCluster) async throws -> Void) async throws {
    let scratch = try Scratch()
    try await EmbeddedCluster.with { cluster in
      try await withClient(cluster.profile) { client in
        try await client.makeDirectory("/t")
        try await client.setAttributes("/t", AttributeChanges(trash: .kept(seconds: 86_400)))
        try await body(client, Shell(directory: scratch.path, profile: cluster.profileDirectory), cluster)
      }
    }
    withExtendedLifetime(scratch) {}
  }

  /// The paths of each group, which end together.
  private func groups(_ paths: [String], _ operations: any FileOperations) async throws -> [[String]] {
    let begun = Mutex(0)
    var groups: [Int: [String]] = [:]
    try await PathGroups.forEach(paths.map(RemotePath.init(text:)), in: operations) { _ in
      begun.withLock { $0 += 1 }
    } report: { path, _ in
      groups[begun.withLock { $0 }, default: []].append(path.text)
    }
    return groups.sorted { $0.key < $1.key }.map(\.value)
  }

  @Test("Only consecutive different regular files of one directory overlap, and at most 64")
  func grouping() async throws {
    try await self.withDomain { client, _, cluster in
      let many = (0..<66).map { "/t/\($0)" }
      try await Parallel.forEach(many + ["/t/old", "/other"], limit: 64) { try await client.writeBytes([1], to: $0) }
      try await client.makeDirectory("/t/dir")
      try await client.makeSymbolicLink("/t/link", to: "9")
      try await client.makeLink("/t/hard", to: "/t/0")
      _ = try await cluster.addUser("/bob")
      let item = try #require(try await client.discard("/t/old"))
      let expected = [
        ["/t/0", "/t/1"], ["/t/hard", "/t/2"], ["/t/2"], ["/t/dir"], ["/t/3"], ["/t/link"], ["/t/4", "/t/5"],
        ["/t/missing"], ["/t/6"], ["/t/\(item.name)"], ["/t/7"], ["/other"], ["/bob"],
      ]
      #expect(try await self.groups(expected.flatMap { $0 }, client) == expected)
      let counted = CountedOperations(client)
      #expect(try await self.groups(many, counted).map(\.count) == [64, 2])
      #expect(try await self.groups(["/t/0", "/other"], counted).count == 2)
      #expect(counted.count.withLock { $0 } == 66)
    }
  }

  @Test("rm and chmod share commits, and have the results of one command for each path")
  func commands() async throws {
    try await self.withDomain { _, shell, _ in
      try await shell.succeed(
        """
        index() { btrpc cluster status --json | grep commitIndex | sed -n 1p | tr -dc 0-9; }
        mkdir local; touch local/{1..100}; btrpc put -r local /t/d
        before=$(index)
        btrpc --json chmod 640 /t/d/{1..100} | grep -oE '/t/d/[0-9]+' | diff - <(printf '%s\\n' /t/d/{1..100})
        btrpc rm -v /t/d/{11..100} | grep -oE '/t/d/[0-9]+' | diff - <(printf '%s\\n' /t/d/{11..100})
        after=$(index); commits=$((after - before))
        test $commits -gt 0; test $commits -lt 60
        # Each of the three names must see the mode that the previous one has left.
        btrpc ln /t/d/1 /t/d/hard; btrpc ln -s 1 /t/d/link; btrpc chmod 700 /t/d/1
        btrpc chmod o=g,g=u,u= /t/d/{1,2,link,3,hard,4}
        btrpc stat /t/d/1 > mode; grep -E '^mode: +0000' mode
        status=0; btrpc rm -v /t/d/{2,3,none,4,2,5} > said 2>&1 || status=$?
        test $status = 1
        sed -E 's#^(removed|btrpc:) /t/d/([a-z0-9]+).*#\\1 \\2#' said | paste -sd, > order
        echo 'removed 2,removed 3,btrpc: none,removed 4,btrpc: 2,removed 5' | diff - order
        """)
    }
  }

  @Test("Restores list a trash once, and see the effects of earlier restores")
  func restores() async throws {
    try await self.withDomain { client, _, _ in
      try await client.makeDirectory("/t/dir")
      try await client.makeSymbolicLink("/alias", to: "/t")
      for path in ["/t/a", "/t/b", "/t/c", "/t/twice", "/t/dir/f"] {
        try await client.writeBytes([1], to: path)
        try await client.discard(path)
      }
      try await client.writeBytes([2], to: "/t/twice")
      try await client.discard("/t/twice")
      try await client.discard("/t/dir", .directory)
      let counted = CountedOperations(client)
      let restorer = TrashRestorer(counted, sharesSearch: true)
      func requests(restoring path: String) async throws -> Int {
        counted.count.withLock { $0 = 0 }
        _ = try await restorer.restore(path)
        return counted.count.withLock { $0 }
      }
      // The first search lists the trashes of `/` and `/t`.
      let first = try await requests(restoring: "/t/a")
      #expect(try await requests(restoring: "/t/b") == first - 2)
      _ = try await restorer.restore("/alias/twice", to: "/t/x")
      _ = try await restorer.restore("/t/twice", to: "/t/y")
      let contents = try await [client.readBytes("/t/x").bytes, client.readBytes("/t/y").bytes]
      #expect(Set(contents) == [[1], [2]])
      // The file comes back with its directory, so no listing may offer it afterwards.
      _ = try await restorer.restore("/t/dir")
      let error = await #expect(throws: TrashError.self) { try await restorer.restore("/t/dir/f") }
      if case .notInTrash? = error {} else { Issue.record("\(String(describing: error))") }
      _ = try await restorer.restore("/t/c")
    }
  }
}
