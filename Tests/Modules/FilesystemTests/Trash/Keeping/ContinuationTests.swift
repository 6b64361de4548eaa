// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("Saves in several requests, through mounts and WebDAV")
struct ContinuationTests {
  /// Each step begins with its process: a number, "dav" for an unknown one, or "api" for a request without an origin.
  @Test(
    "Links and versions continue together",
    arguments: [
      ("1 rm f,1 put f", Continuation.versionsAndLinks), ("1 rm f,wait 30,1 put f", .versionsAndLinks),
      ("1 rm f,wait 1,1 put n,1 mv n f", .versionsAndLinks), ("1 put n,wait 99,2 rm f,3 mv n f", .versionsAndLinks),
      ("1 rm f,wait 1,1 put f.part,wait 99,1 mv f.part f", .versionsAndLinks),
      ("bob put n,dav rm f,wait 2,dav mv n f", .versionsAndLinks), ("1 put n,1 mv f f.bak,1 mv n f", .versionsAndLinks),
      ("1 mv f x,1 put f,1 rm x", .versionsAndLinks), ("1 mv f x,2 put f,3 rm x", .versions),
      ("1 rm f,2 put f", .unrelated), ("dav rm f,dav put f", .unrelated), ("1 rm f,wait 61,1 put f", .unrelated),
      ("1 put n,wait 1,1 rm f,wait 6,1 mv n f", .unrelated), ("1 rm f,wait 1,2 put n,2 mv n f", .unrelated),
      ("1 rm f,wait 1,1 put n,wait 99,1 mv n f", .unrelated), ("1 put n,api rm f,1 mv n f", .unrelated),
      ("1 put n,1 rm f,bob mv n f", .unrelated), ("1 rm f,bob put f", .unrelated), ("1 mv f x,1 put f", .unrelated),
    ])
  func saves(steps: String, expected: Continuation) async throws {
    try await InProcessDomain.withFilesystem { domain, first in
      let (member, clock) = (try #require(first.member), TestClock())
      for user in ["/ann", "/bob"] { try await first.add(domain.principal(.user, user)) }
      let files = try await FilesystemParts(
        sectors: member, identity: domain.process.credential, keys: domain.process.keys, pool: domain.pool,
        now: { clock.now }
      ).core
      try await files.makeDirectory("/t")
      let members = ["/ann", "/bob"].map { path($0) }
      try await files.parts.shares.change(path("/t"), .add(members.map { .init($0, mayWrite: true) }), files.asOwner)
      var content: UInt8 = 0
      func run(_ steps: String) async throws {
        for words in steps.split(separator: ",").map({ $0.split(separator: " ") }) {
          guard words[0] != "wait" else {
            clock.advance(seconds: try #require(Int64(words[1])))
            continue
          }
          var request = OperationContext(caller: .principal(members[words[0] == "bob" ? 1 : 0]))
          (request.defaultSecondsInTrash, request.replacementTrashPolicy) = (86_400, .filesAndEmptyDirectories)
          if words[0] != "api" { request.origin = RequestOrigin(process: words[0] == "bob" ? 1 : UInt64(words[0])) }
          let names = words.dropFirst(2).map { "/t/\($0)" }
          content += 1
          switch words[1] {
          case "put": try await files.put(names[0], [UInt8](repeating: content, count: 20), as: request)
          case "rm": _ = try await files.remove(path(names[0]), expecting: .any, keeping: .withContents, request)
          default: _ = try await files.rename(path(names[0]), to: path(names[1]), noReplace: false, request)
          }
        }
      }
      try await run("api put f,api put f,wait 100")
      let link = try await MadeWebLink("/t/f", by: domain.person, in: files)
      try await run("wait 100," + steps)
      #expect(try await link.opens(in: files) == (expected == .versionsAndLinks))
      let items = try await files.list(
        path("/t"), after: [], count: 100, withInfo: true, inTrash: true, for: .principal(members[0])
      ).entries
      // A backup that stays is no version.
      let versionCount = expected == .unrelated ? 0 : steps.contains("f.bak") ? 1 : 2
      #expect(items.count { $0.trash?.versionOf?.description == "f" } == versionCount)
    }
  }
}
