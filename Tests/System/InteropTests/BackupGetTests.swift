// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

/// Gets files out of backups with the real programs, while no process runs.
@Suite("Single files from backups", .needsMake, .timeLimit(.minutes(15)), .timed)
struct BackupGetTests {
  private let node: NodeUnderTest
  private let shell: Shell

  init() async throws {
    self.node = try await NodeUnderTest.initialized()
    self.shell = Shell(directory: self.node.scratch.path, profile: "\(self.node.directory)/profile")
  }

  private struct Copied: Decodable {
    var local: String
    var path: String
    var size: UInt64
    var backup: String
  }

  private struct Version: Decodable {
    var backup: String
    var size: UInt64
  }

  private func json<Result: Decodable>(_ type: Result.Type, _ command: String) async throws -> Result {
    try JSONDecoder().decode(type, from: Data(try await self.shell.succeed("btrpc --json \(command)").utf8))
  }

  private struct Listed: Decodable {
    var id: String
    var isReadable: Bool
    var process: String?
    var records: UInt64?
    var bytes: UInt64?
  }

  /// Makes a domain with three backups in the folder `kept`. The first is from before there were any files, and the
  /// second is also in the files `saved` and `exported`.
  private func makeBackups() async throws {
    let process = try await self.node.start()
    try await self.shell.succeed(
      """
      # Backups of the same second could not be told apart by their time.
      wait_a_second() { second=$(date +%s); until test "$(date +%s)" != "$second"; do sleep 0.05; done; }
      btrpc backup create kept
      wait_a_second
      mkdir -p data/sub
      for n in $(seq 30); do head -c $((n * 20000)) /dev/urandom > data/$n; done
      echo text > data/sub/x
      ln -s x data/sub/link
      chmod 640 data/3
      touch -d 2020-01-02T03:04:05Z data/3
      btrpc put -r data /
      printf 'Dear Ann' | btrpc put - /letter.txt
      btrpc user add /ann --create-profile ann
      btrpc mkdir /projects
      btrpc grant /projects /ann --key
      printf 'Meet at noon.' | btrpc put - /projects/plan.txt
      btrpc backup create kept
      btrpc backup export kept exported
      btrpc cluster backup saved
      wait_a_second
      printf 'Dear Bob, dear Ann' | btrpc put - /letter.txt
      btrpc rm /data/7
      btrpc backup create kept
      """)
    try await process.stop()
  }

  @Test("files and directories are read from all kinds of backups, which stay unchanged, while no process runs")
  func local() async throws {
    try await self.makeBackups()
    let state = "find kept saved exported -printf '%p %s %T@ %C@\\n' | sort"
    let before = try await self.shell.succeed(state)

    let versions = try await self.json([Version].self, "backup list kept /letter.txt --versions")
    #expect(versions.map(\.size) == [8, 18])
    let (first, second) = (versions[0].backup, versions[1].backup)
    #expect(try await self.shell.succeed("btrpc backup get kept /letter.txt -") == "Dear Bob, dear Ann")
    #expect(try await self.shell.succeed("btrpc backup get kept /letter.txt /dev/stdout | cat") == "Dear Bob, dear Ann")
    #expect(try await self.shell.succeed("btrpc backup get kept /letter.txt - --at \(first)") == "Dear Ann")
    let copied = try await self.json([Copied].self, "backup get kept /letter.txt --id \(first)")
    #expect(copied.map(\.path) == ["/letter.txt"] && copied[0].backup == first && copied[0].size == 8)
    #expect(try await self.shell.succeed("cat letter.txt") == "Dear Ann")
    // An existing file may be newer than the backup.
    let refused = try await self.shell.run("btrpc backup get kept /letter.txt")
    #expect(refused.status == 1 && refused.errors.contains("use --replace"), "\(refused)")
    #expect(try await self.shell.succeed("cat letter.txt") == "Dear Ann")
    try await self.shell.succeed("btrpc backup get kept /letter.txt --replace")
    #expect(try await self.shell.succeed("cat letter.txt") == "Dear Bob, dear Ann")
    // An existing folder stays closed.
    let modes = try await self.shell.succeed(
      "mkdir -m 700 all all/data && btrpc backup get kept / all >&2 && stat -c %a all all/data && cat all/data/sub/x")
    #expect(modes == "700\n700\ntext\n")

    for source in ["kept --id \(first)", "kept/\(first).backup", "saved", "exported"] {
      let parts = source.split(separator: " ", maxSplits: 1).map(String.init)
      let said = try await self.shell.succeed(
        "btrpc backup get \(parts[0]) /data copy \(parts.dropFirst().joined()) && diff -r data copy")
      #expect(said.hasPrefix("copied 32 files from "), "\(said)")
      let kept = try await self.shell.succeed("stat -c '%a %Y' copy/3; readlink copy/sub/link; rm -r copy")
      #expect(kept == "640 1577934245\nx\n")
    }
    let listed = try await self.shell.succeed("btrpc backup list kept /data")
    #expect(listed.contains(" sub\n") && !listed.contains(" 7\n"), "\(listed)")

    // A single file is listed like a folder with one backup.
    let all = try await self.json([Listed].self, "backup list kept")
    #expect(all.count == 3 && all[1].id == first && all[1].isReadable && all[1].process == "/node1")
    for file in ["saved", "exported", "kept/\(first).backup"] {
      let single = try await self.json([Listed].self, "backup list \(file)")
      #expect(single.map(\.isReadable) == [true] && single[0].process == "/node1")
      #expect(single[0].records == all[1].records && single[0].bytes == all[1].bytes, "\(file): \(single)")
    }
    let verified = try await self.shell.run("btrpc backup verify exported")
    #expect(verified.status == 1 && verified.errors.contains("exported is a file"), "\(verified)")

    let missing = try await self.shell.run("btrpc backup get kept /data/7 seven")
    #expect(missing.status == 1 && missing.errors.contains("the backup \(second) does not have it"), "\(missing)")
    let early = try await self.shell.run("btrpc backup get kept /letter.txt --at 2020-01-01")
    #expect(early.status == 1 && early.errors.contains("there is no backup from that time"), "\(early)")
    let directory = try await self.shell.run("btrpc backup get kept /data -")
    #expect(directory.status == 1 && directory.errors.contains("this is a directory"), "\(directory)")
    for (target, words) in [("nowhere", "There are no backups"), ("letter.txt", "it is not a backup")] {
      let end = try await self.shell.run("btrpc backup get \(target) /letter.txt -")
      #expect(end.status == 1 && end.errors.contains(words), "\(end)")
    }
    #expect(try await self.shell.succeed(state) == before)
  }

  @Test("a backup can be read with the key of a directory, and with the root key")
  func keys() async throws {
    try await self.makeBackups()
    let unnamed = try await self.shell.run("btrpc --profile ann backup get kept /projects/plan.txt -")
    let option = try #require(unnamed.errors.firstMatch(of: /--directory \/projects=1:[0-9]+/)).0
    #expect(unnamed.status == 1 && unnamed.output.isEmpty)
    let plan = try await self.shell.succeed("btrpc --profile ann backup get kept /projects/plan.txt - \(option)")
    #expect(plan == "Meet at noon.")
    // The first backup does not have the directory yet.
    let versions = try await self.json(
      [Version].self, "--profile ann backup list kept /projects/plan.txt --versions \(option)")
    #expect(versions.map(\.size) == [13])
    let unknown = try await self.shell.run(
      "btrpc --profile ann backup list kept /projects/plan.txt --versions --directory /projects=1:999999")
    #expect(unknown.status == 1 && unknown.errors.contains("/projects is not in the backup"), "\(unknown)")
    let refused = try await self.shell.run("btrpc --profile ann backup get kept /data/sub/x -")
    #expect(refused.status == 1 && refused.errors.contains("you had no key for this file"), "\(refused)")

    let letter = try await self.shell.succeed(
      "btrpc --profile nowhere backup get saved /letter.txt - --root-key node/root-key.pem")
    #expect(letter == "Dear Ann")
    let other = try await NodeUnderTest.initialized()
    let foreign = try await self.shell.run("btrpc --profile \(other.directory)/profile backup get kept /letter.txt -")
    #expect(foreign.status == 1 && foreign.errors.contains("has backups of another domain"), "\(foreign)")
  }

  @Test("a backup can be read from a read-only disk", .needs("mount-namespaces"))
  func readOnlyDisk() async throws {
    try await self.makeBackups()
    let mount = "mount --bind \"$PWD/kept\" \"$PWD/kept\" && mount -o remount,bind,ro \"$PWD/kept\""
    let readOnly = try await self.shell.succeed(
      "unshare --mount sh -c '\(mount) && ! touch kept/x 2>/dev/null && btrpc backup get kept /letter.txt -'")
    #expect(readOnly == "Dear Bob, dear Ann")
  }

  @Test("files are read from backups in another domain")
  func elsewhere() async throws {
    let process = try await self.node.start()
    let friend = try await NodeUnderTest.initialized()
    let other = try await friend.start()
    let target = "--target-profile \(friend.directory)/profile bt:///kept"
    try await self.shell.succeed(
      """
      head -c 3000000 /dev/urandom > large
      btrpc put large /
      btrpc backup create \(target)
      btrpc cluster backup saved
      btrpc --profile \(friend.directory)/profile put saved /saved
      """)
    try await process.stop()
    try await self.shell.succeed("btrpc backup get \(target) /large copy && cmp large copy")
    try await self.shell.succeed(
      "btrpc backup get --target-profile \(friend.directory)/profile bt:///saved /large - | cmp large -")
    try await other.stop()
  }
}
