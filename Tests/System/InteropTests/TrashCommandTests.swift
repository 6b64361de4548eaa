// SPDX-License-Identifier: Apache-2.0

import EmbeddedClusters
import Foundation
import TestSupport
import Testing

/// Removes and restores files as people and scripts do, against a real node.
@Suite("btrpc for the trash", .needsMake, .serialized, .scene(withShare: true), .timeLimit(.minutes(15)), .timed)
struct TrashCommandTests {
  private let scene: Scene
  private let scratch: Scratch

  init() throws {
    self.scene = try Scene.current
    self.scratch = try Scratch()
  }

  private var owner: Shell { Shell(directory: self.scratch.path, profile: "\(self.scene.directory)/node/profile") }
  private var alice: Shell { Shell(directory: self.scratch.path, profile: "\(self.scene.directory)/alice") }

  private struct Item: Decodable {
    var path: String
    var id: String
    var type: String
    var size: Int
    var owner: String
    var place: String
  }

  private struct Removed: Decodable {
    var path: String
    var keptUntil: String?
  }

  private struct Room: Decodable {
    var trashBytes: UInt64?
    var trashItems: UInt64?
  }

  private func items(as top: Workplace = .root, _ path: String) async throws -> [Item] {
    try await top.shell(self.scratch).run("btrpc --json trash list \(path)").json([Item].self)
  }

  @Test("removed files and directories can be restored, and replace nothing", arguments: Workplace.allCases)
  func restored(top: Workplace) async throws {
    try await top.shell(self.scratch).succeed(
      """
      btrpc mkdir -p \(top)/back/tree/sub
      btrpc trash keep \(top)/back 30d
      btrpc stat \(top)/back | grep 'kept for 30d'
      for number in 1 2 3; do echo $number | btrpc put - \(top)/back/file; btrpc rm \(top)/back/file; done
      echo deep | btrpc put - \(top)/back/tree/sub/file
      btrpc rm \(top)/back/tree/sub/file
      echo new | btrpc put - \(top)/back/tree/sub/other
      btrpc rm -r \(top)/back/tree
      btrpc ls \(top)/back | diff /dev/null -
      """)
    let items = try await self.items(as: top, "\(top)/back")
    let tree = "\(top)/back/tree"
    let inside = try await top.shell(self.scratch).run("btrpc trash restore \(tree)/sub/other")
    #expect(inside.status == 1 && inside.errors.contains("removed together with \(tree); restore that"), "\(inside)")
    #expect(
      items.map(\.path) == ["\(top)/back/file", "\(top)/back/file", "\(top)/back/file", "\(tree)/sub/file", tree])
    #expect(
      items.map(\.type) == ["file", "file", "file", "file", "directory"] && items.allSatisfy { $0.owner == top.person })
    let gone = try await top.shell(self.scratch).run("btrpc trash restore \(tree)/sub/file")
    #expect(gone.status == 1 && gone.errors.contains("restore that first, or name another path"), "\(gone)")
    try await top.shell(self.scratch).succeed(
      """
      btrpc trash restore \(tree)/sub/file --to \(top)/back/deep
      test "$(btrpc cat \(top)/back/deep)" = deep
      btrpc trash restore \(tree)
      test "$(btrpc cat \(tree)/sub/other)" = new
      btrpc trash restore \(top)/back/file
      test "$(btrpc cat \(top)/back/file)" = 3
      """)
    let taken = try await top.shell(self.scratch).run("btrpc trash restore \(top)/back/file")
    #expect(taken.status == 1 && taken.errors.contains("nothing was restored, as the name is taken"), "\(taken)")
    try await top.shell(self.scratch).succeed(
      """
      btrpc trash restore \(top)/back/file --id \(items[0].id) --to \(top)/back/tree
      test "$(btrpc cat \(tree)/file)" = 1
      btrpc trash restore \(top)/back/file --to \(top)/back/second
      test "$(btrpc cat \(top)/back/second)" = 2
      """)
    #expect(try await self.items(as: top, "\(top)/back").isEmpty)
  }

  @Test("a tree that was removed name by name comes back, without earlier removals", arguments: Workplace.allCases)
  func tree(top: Workplace) async throws {
    try await top.shell(self.scratch).succeed(
      """
      btrpc mkdir -p \(top)/named/tree/sub
      btrpc trash keep \(top)/named 1d
      t=\(top)/named/tree
      echo old | btrpc put - $t/old
      btrpc rm $t/old
      for file in a a sub/b; do echo $file | btrpc put - $t/$file; done
      btrpc rm -d $t/a $t/sub/b $t/sub $t
      btrpc trash restore $t 2> notes | grep 'and 3 items in it'
      grep "still has 1 item .* $t/old" notes
      (! btrpc trash restore $t)
      test "$(btrpc ls $t | xargs) $(btrpc cat $t/sub/b) $(btrpc versions $t/a --show last)" = 'a sub sub/b a'
      btrpc rm $t/a $t/sub/b
      btrpc trash restore $t | grep 'restored 2 items'
      btrpc trash restore $t --since 1h | grep 'restored 1 item'
      """)
  }

  @Test("versions are told from removed files", arguments: Workplace.allCases)
  func kinds(top: Workplace) async throws {
    try await top.shell(self.scratch).succeed(
      """
      btrpc mkdir -p \(top)/kinds/desk
      btrpc trash keep \(top)/kinds 1d
      f=\(top)/kinds/desk/letter
      echo unrelated | btrpc put - $f
      btrpc rm $f
      for text in first draft final; do echo $text | btrpc put - $f; done
      btrpc ln -s ../kinds/desk/letter \(top)/kinds/link
      test "$(btrpc versions \(top)/kinds/link 2> notes | wc -l)" = 3
      grep '1 item of other files' notes
      test "$(btrpc trash list $f | grep --only-matching '^Re[a-z]*' | xargs)" = 'Removed Replaced'
      test "$(btrpc versions $f --show $(btrpc trash list $f | awk 'NR == 2 { print $6 }'))" = unrelated
      btrpc rm -r \(top)/kinds/desk
      btrpc trash restore $f --to \(top)/kinds/letter
      test "$(btrpc cat \(top)/kinds/letter)" = final
      btrpc trash restore \(top)/kinds/letter --to \(top)/kinds/draft | grep 'a former version'
      btrpc rm --permanent \(top)/kinds/letter
      btrpc trash list \(top)/kinds/letter | grep 'no removed files'
      btrpc chmod 600 \(top)/kinds/draft
      echo public | btrpc put - \(top)/kinds/draft
      btrpc chmod 644 \(top)/kinds/draft
      btrpc versions \(top)/kinds/draft --restore last 2> notes
      test $(grep --count 'fewer users have access' notes) = \(top == .root ? 1 : 0)
      """)
  }

  @Test("trees and versions are restored into another cluster, and a second attempt completes the first")
  func otherCluster() async throws {
    try await EmbeddedCluster.with { cluster in
      let owner = Shell(directory: self.scratch.path, profile: cluster.profileDirectory)
      try await owner.succeed("btrpc mkdir /site && btrpc chmod 777 / /site && btrpc trash keep / 1d")
      try await cluster.add(1, to: "/site")
      try await owner.succeed(
        """
        # The owner of the domain has its key, and can read a file with any mode.
        btrpc user add /ann --create-profile ann
        export BLOCKTREE_PROFILE=$PWD/ann
        btrpc mkdir -p /tree/sub /tree/whole
        for file in pay pay tree/a tree/sub/b tree/whole/c; do echo $file | btrpc put - /$file; done
        btrpc chmod 600 /pay
        btrpc versions /pay --restore last --to /site/pay
        btrpc stat /site/pay | grep 'mode: *0600'
        btrpc chmod 200 /tree/sub/b
        btrpc rm -r /tree/a /tree/whole /tree/sub/b /tree/sub /tree
        (! btrpc trash restore /tree --to /site/new 2> notes)
        grep '/site/new/sub/b: this stays in the trash' notes
        btrpc chmod 600 $(btrpc --json trash list /tree/sub/b | grep '"place"' | cut --delimiter='"' --fields=4)
        btrpc trash restore /tree --to /site/new
        test "$(btrpc cat /site/new/{a,sub/b,whole/c} | xargs)" = 'tree/a tree/sub/b tree/whole/c'
        btrpc trash list / | grep 'no removed files'
        """)
    }
  }

  @Test("'trash empty' names the directories in which files may stay")
  func partlyEmptied() async throws {
    try await self.owner.succeed(
      """
      btrpc mkdir -p /partly/closed
      btrpc trash keep /partly 1d
      btrpc chmod 1777 /partly
      for file in /partly/file /partly/closed/file; do echo x | btrpc put - $file; btrpc rm $file; done
      """)
    let said = try await self.alice.succeed(
      "echo x | btrpc put - /partly/own; btrpc rm /partly/own; btrpc trash empty /partly 2>&1")
    #expect(said.contains("/partly/closed: its trash was not emptied") && said.contains("/partly: any files of other"))
    #expect(try await self.items("/partly").map(\.path) == ["/partly/file", "/partly/closed/file"])
  }

  @Test("files are removed for good where no trash is kept, and on request", arguments: Workplace.allCases)
  func permanent(top: Workplace) async throws {
    try await top.shell(self.scratch).succeed(
      """
      btrpc mkdir -p \(top)/gone/kept/sub
      printf x | btrpc put - \(top)/gone/file
      printf x | btrpc put - \(top)/gone/kept/file
      btrpc trash keep \(top)/gone/kept 1h
      btrpc rm \(top)/gone/kept/file
      printf x | btrpc put - \(top)/gone/kept/file
      printf x | btrpc put - \(top)/gone/kept/sub/file
      """)
    let removed = try await top.shell(self.scratch).run("btrpc --json rm \(top)/gone/file \(top)/gone/kept/file").json(
      [Removed].self)
    #expect(removed.map(\.path) == ["\(top)/gone/file", "\(top)/gone/kept/file"])
    #expect(removed.map { $0.keptUntil == nil } == [true, false])
    #expect(try await self.items(as: top, "\(top)/gone").count == 2)
    try await top.shell(self.scratch).succeed(
      """
      btrpc trash empty \(top)/gone/kept/file
      btrpc trash list \(top)/gone | grep 'there are no removed files'
      btrpc rm \(top)/gone/kept/sub/file
      btrpc rm -r --permanent \(top)/gone
      btrpc ls \(top)/ | (! grep gone)
      btrpc trash list \(top)/ | (! grep \(top)/gone)
      """)
  }

  @Test("files with the longest names have versions, and come back under their names")
  func longNames() async throws {
    let start = "/long/" + String(repeating: "x", count: 254)
    let output = try await self.owner.succeed(
      """
      {
        btrpc mkdir /long
        btrpc trash keep /long 30d
        for content in a b; do printf $content | btrpc put - \(start)1; done
        btrpc mv \(start)1 \(start)2
        btrpc rm \(start)2
        btrpc trash restore \(start)2
      } >&2
      btrpc versions \(start)2 --show last
      btrpc cat \(start)2
      """)
    #expect(output == "ab")
    try await self.owner.succeed("btrpc rm -r --permanent /long")
  }

  @Test("the trash shows callers nothing that they could not have removed")
  func others() async throws {
    try await self.owner.succeed(
      """
      btrpc mkdir /others
      btrpc trash keep /others 1d
      printf x | btrpc put - /others/file
      btrpc rm /others/file
      for text in x y; do printf $text | btrpc put - /others/replaced; done
      """)
    #expect(try await self.alice.run("btrpc --json trash list /others").json([Item].self).isEmpty)
    let rule = "only users who may remove files from /others can see"
    #expect(try await self.alice.succeed("btrpc trash list /others").contains(rule))
    let versions = try await self.alice.run("btrpc versions /others/replaced")
    #expect(versions.status == 1 && versions.errors.contains(rule), "\(versions)")
    for command in ["restore /others/file", "keep /others off"] {
      #expect(try await self.alice.run("btrpc trash \(command)").status == 1)
    }
    let emptied = try await self.alice.run("btrpc trash empty /others")
    #expect(emptied.status == 1 && emptied.errors.contains("/others: its trash was not emptied"), "\(emptied)")
    #expect(try await self.items("/others").map(\.path) == ["/others/file", "/others/replaced"])
  }

  @Test("the trash counts its files, and removes them when their time is over")
  func expired() async throws {
    try await self.owner.succeed(
      """
      btrpc mkdir /short
      btrpc trash keep /short 1h
      head -c 100000 /dev/zero | btrpc put - /short/file
      btrpc rm /short/file
      """)
    try await eventually {
      let rooms = try await self.owner.run("btrpc df --json").json([Room].self)
      return rooms.first?.trashBytes ?? 0 >= 100_000 && rooms.first?.trashItems ?? 0 >= 1
    }
    #expect(try await self.owner.succeed("btrpc df").contains("Trash"))
    try await self.owner.succeed("btrpc trash keep /short 2s")
    // The node looks for expired files again after a change.
    try await eventually {
      try await self.owner.succeed("printf x | btrpc put - /short/next && btrpc rm /short/next")
      return try await !self.items("/short").contains { $0.path == "/short/file" }
    }
  }

  @Test("invalid times are refused")
  func times() async throws {
    for time in ["30", "d", "-1d", "0d", "+1d", "3651d", "1w", "99999999999s", "1.5d"] {
      #expect(try await self.owner.run("btrpc trash keep / -- \(time)").status == 64, "\(time)")
    }
  }
}
