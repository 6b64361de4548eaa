// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

/// Tests `btrpc backup` with a real process: stored backups, damage to them, and schedules.
@Suite("Stored backups", .needsMake, .timeLimit(.minutes(15)), .timed)
struct StoredBackupTests {
  private let node: NodeUnderTest
  private let shell: Shell
  private var directory: String { self.node.scratch.path }

  init() async throws {
    self.node = try await NodeUnderTest.initialized()
    self.shell = Shell(directory: self.node.scratch.path, profile: "\(self.node.directory)/profile")
  }

  private struct Made: Decodable {
    var id: String
    var records: UInt64
    var bytes: UInt64
    var newBytes: UInt64
    var readBytes: UInt64
  }

  private struct Verified: Decodable {
    var restored: String
    var isWell: Bool
    var damagedBackups: [String]
    var damagedPieces: [String]
  }

  private func make(_ target: String = "kept") async throws -> Made {
    let output = try await self.shell.succeed("btrpc --json backup create \(target)")
    return try JSONDecoder().decode(Made.self, from: Data(output.utf8))
  }

  private func verify(_ status: Int32, _ target: String = "kept") async throws -> Verified {
    let end = try await self.shell.run("btrpc --json backup verify \(target)")
    #expect(end.status == status, "\(end)")
    return try JSONDecoder().decode(Verified.self, from: end.bytes)
  }

  @Test("backups store and send only what has changed, and each can be restored without the others")
  func incremental() async throws {
    let process = try await self.node.start()
    try await self.shell.succeed(
      """
      mkdir data
      for n in $(seq 40); do head -c 300000 /dev/urandom > data/$n; done
      btrpc put -r data /data
      """)
    let first = try await self.make()
    #expect(first.newBytes > 12_000_000 && first.bytes > 12_000_000)
    try await self.shell.succeed("printf 'Meet at noon.' | btrpc put - /plan.txt && btrpc rm /data/7")
    let second = try await self.make()
    #expect(second.newBytes < first.bytes / 4 && second.bytes > 11_000_000, "\(second)")
    #expect(first.readBytes > 12_000_000 && second.readBytes < first.readBytes / 2, "\(second)")
    #expect(try await self.verify(0).restored == second.id)
    #expect(try await self.shell.succeed("btrpc backup list kept").contains("restored 20"))
    try await process.stop()

    // Each of the two backups is complete without the other one. An exported backup needs no other file.
    try await self.shell.succeed(
      """
      cp -r kept other
      btrpc backup export kept exported
      btrpc cluster verify-backup exported
      btrpc backup remove kept \(first.id)
      btrpc backup remove other \(second.id)
      btrpc cluster verify-backup kept/\(second.id).backup
      btrpc cluster verify-backup other/\(first.id).backup
      btnode restore --dir again --backup kept/\(second.id).backup --root-key node/root-key.pem
      btnode restore --dir former --backup other/\(first.id).backup --root-key node/root-key.pem
      btnode restore --dir single --backup exported --root-key node/root-key.pem
      """)
    for (name, plan, seventh) in [("again", 0, 1), ("former", 1, 0), ("single", 0, 1)] as [(String, Int32, Int32)] {
      let restored = try self.node.launch(["run", "--dir", "\(self.directory)/\(name)"])
      try await restored.ready()
      let profile = "--profile \(name)/profile"
      try await self.shell.succeed(
        "btrpc \(profile) get -r /data out && rm -f out/7 && diff -r -x 7 data out && rm -r out")
      #expect(try await self.shell.run("btrpc \(profile) cat /plan.txt").status == plan)
      #expect(try await self.shell.run("btrpc \(profile) cat /data/7 | cmp - data/7").status == seventh)
      try await restored.stop()
    }
  }

  @Test("a backup by differences reads only what the target lacks, and has the pieces of a full one")
  func differences() async throws {
    var process = try await self.node.start()
    try await self.shell.succeed("head -c 5000000 /dev/urandom > large && btrpc put large /large")
    let first = try await self.make()
    try await process.stop()
    process = try await self.node.start()
    #expect(try await self.make().readBytes == 0)
    let choose = "piece=$(ls -S $(find kept/pieces -type f) | sed -n 1p)"
    let overwrite = "printf damage | dd of=$piece bs=1 seek=1000 conv=notrunc status=none"
    for damage in ["rm $piece", overwrite] {
      try await self.shell.succeed("\(choose); \(damage)")
      let made = try await self.make()
      #expect(made.newBytes > 100_000 && made.readBytes <= made.newBytes, "\(made)")
    }
    // This damage shows only when the piece is read.
    try await self.shell.succeed(
      "\(choose); touch -r $piece time; \(overwrite); touch -r time $piece; echo new | btrpc put - /new")
    _ = try await self.verify(1)
    #expect(try await self.make().newBytes > 100_000)
    let last = try await self.make("full")
    #expect(last.readBytes >= first.readBytes)
    try await self.shell.succeed(
      "cd full; for piece in $(find pieces -type f -size +100k); do cmp $piece ../kept/$piece || exit 1; done")
    try await process.stop()
  }

  @Test("a trial finds damaged backups, and the next backup repairs them")
  func damage() async throws {
    let process = try await self.node.start()
    try await self.shell.succeed("head -c 3000000 /dev/urandom | btrpc put - /large")
    let first = try await self.make()
    _ = try await self.make()
    // Damage the largest piece.
    try await self.shell.succeed(
      """
      piece=$(ls -S $(find kept/pieces -type f) | head -n 1)
      printf damage | dd of=$piece bs=1 seek=1000 conv=notrunc status=none
      """)
    let found = try await self.verify(1)
    #expect(!found.isWell && found.damagedPieces.count == 1 && found.damagedBackups.count == 2, "\(found)")
    let refused = try await self.shell.run(
      "btnode restore --dir again --backup kept/\(first.id).backup --root-key node/root-key.pem")
    #expect(refused.status == 1 && !FileManager.default.fileExists(atPath: "\(self.directory)/again"), "\(refused)")
    let mended = try await self.make()
    #expect(mended.newBytes > 100_000)
    let sound = try await self.verify(0)
    #expect(sound.isWell && sound.damagedBackups.isEmpty)

    // A truncated backup cannot be read, so `prune` keeps all pieces that this backup may need.
    try await self.shell.succeed("truncate -s 100 kept/\(first.id).backup")
    #expect(try await self.shell.succeed("btrpc backup list kept").contains("damaged"))
    let pruned = try await self.shell.run("btrpc backup prune kept --keep-last 1")
    #expect(pruned.status == 0 && pruned.errors.contains("\(first.id) is damaged and may need it"), "\(pruned)")
    try await self.shell.succeed("btrpc backup remove kept \(first.id)")
    #expect(try await self.verify(0).restored == mended.id)
    try await process.stop()
  }

  @Test("a restore that skips damage brings back each file that it does not name")
  func salvage() async throws {
    let process = try await self.node.start()
    try await self.shell.succeed(
      """
      mkdir data
      for n in $(seq 20); do head -c 300000 /dev/urandom > data/$n; done
      btrpc put -r data /data
      btrpc backup create kept
      btrpc backup export kept saved
      dd if=/dev/zero of=saved bs=200000 seek=15 count=2 conv=notrunc status=none
      truncate -s -200000 $(ls -S $(find kept/pieces -type f) | sed -n 1p)
      """)
    try await process.stop()
    _ = try await self.verify(1)
    for (name, backup) in [("stored", "kept/*.backup"), ("single", "- < saved")] {
      let said = try await self.shell.succeed(
        "btnode restore --accept-loss --dir \(name) --root-key node/root-key.pem --backup \(backup)")
      let named = (1...20).filter { said.contains("  /data/\($0) (") }
      let restored = try self.node.launch(["run", "--dir", "\(self.directory)/\(name)"])
      try await restored.ready()
      let copied = try await self.shell.run("btrpc --profile \(name)/profile get -r /data \(name)-copy")
      let lost = try await self.shell.run("for n in $(seq 20); do cmp -s data/$n \(name)-copy/$n || echo $n; done")
      #expect(copied.status == 1 && 1...3 ~= named.count && lost.lines.map { Int($0) } == named, "\(said) \(lost)")
      try await restored.stop()
    }
  }

  @Test("a backup lacks only the data that the domain has lost, names the file, and can be restored")
  func lostData() async throws {
    var process = try await self.node.start()
    try await self.shell.succeed("btrpc mkdir /photos && printf 'Meet at noon.' | btrpc put - /plan.txt")
    try await process.stop()
    let sectors = "node/generation-1/data/sectors-000000"
    try await self.shell.succeed("cp \(sectors) before && head -c 400000 /dev/urandom > lake.jpg")
    process = try await self.node.start()
    try await self.shell.succeed("btrpc put lake.jpg /photos/lake.jpg")
    try await process.stop()
    // Nearly all bytes that have changed are of the photo.
    try await self.shell.succeed(
      """
      place=$( (cmp -l before \(sectors) || true) | awk 'NR == 200000 { print $1 - 1 }')
      printf lost | dd of=\(sectors) bs=1 seek=$place conv=notrunc status=none
      """)
    process = try await self.node.start()
    #expect(try await self.shell.run("btrpc cat /photos/lake.jpg").status == 1)
    let made = try await self.shell.run("btrpc backup create kept")
    #expect(made.status == 0 && made.errors.contains("/photos/lake.jpg (1:"), "\(made)")
    #expect(try await self.verify(0).isWell)
    #expect(try await self.shell.succeed("btrpc backup list kept").contains("; lacks data of 1:"))
    try await process.stop()

    let restored = try await self.shell.succeed(
      "btnode restore --dir again --backup kept/*.backup --root-key node/root-key.pem")
    #expect(restored.contains("the backup lacks data of these files, which no node had any more: 1:"), "\(restored)")
    let copy = try self.node.launch(["run", "--dir", "\(self.directory)/again"])
    try await copy.ready()
    try await self.shell.succeed("btrpc --profile again/profile cat /plan.txt | grep noon")
    let lost = try await self.shell.run("btrpc --profile again/profile cat /photos/lake.jpg")
    #expect(lost.status == 1 && lost.errors.contains("the stored data is damaged"), "\(lost.errors)")
    try await copy.stop()
  }

  @Test("an interrupted backup does not count, the next one continues it, and two at once exclude each other")
  func interrupted() async throws {
    let process = try await self.node.start()
    try await self.shell.succeed("head -c 20000000 /dev/urandom | btrpc put - /large")
    // Kill the command as soon as it has stored some pieces.
    try await self.shell.succeed(
      """
      btrpc backup create kept & job=$!
      until [ -n "$(find kept/pieces -type f -name '[0-9a-f]*' ! -name '*.partial' 2>/dev/null)" ]; do sleep 0.01; done
      kill -KILL $job || true
      wait $job || true
      """)
    let whole = try await self.make()
    #expect(whole.bytes > 20_000_000)
    #expect(try await self.verify(0).isWell)
    // Another program has locked the folder.
    let locked = try await self.shell.run("flock kept/blocktree-backups btrpc backup create kept")
    #expect(locked.status == 1 && locked.errors.contains("another client"), "\(locked)")
    // A folder with other files is left alone.
    let strange = try await self.shell.run("mkdir mine && touch mine/letter && btrpc backup create mine")
    #expect(strange.status == 1 && strange.errors.contains("has other files than backups"), "\(strange)")
    let nothing = try await self.shell.run("btrpc backup list nowhere")
    #expect(nothing.status == 1 && nothing.errors.contains("There are no backups"), "\(nothing)")
    // Without enough space, the existing backups stay as they were.
    let full = try await self.shell.run(
      "head -c 3000000 /dev/urandom | btrpc put - /more && (ulimit -f 100; btrpc backup create kept)")
    #expect(full.status == 1 && full.errors.contains("File too large"), "\(full)")
    #expect(try await self.shell.succeed("btrpc backup list kept | wc -l").hasPrefix("2"))
    #expect(try await self.verify(0).restored == whole.id)
    try await process.stop()
  }

  @Test("scheduled backups are made once when they are due, with a trial, and the doctor knows the results")
  func schedule() async throws {
    let process = try await self.node.start()
    try await self.shell.succeed("btrpc backup schedule kept --no-timer --every year --keep-yearly 3")
    let run = try await self.shell.succeed("btrpc backup run")
    #expect(run.contains("kept: made 20") && run.contains("as a trial: nothing is missing"), "\(run)")
    #expect(try await self.shell.succeed("btrpc backup run").isEmpty)
    #expect(try await self.shell.succeed("btrpc backup list kept | wc -l").hasPrefix("2"))
    let well = try await self.shell.run("btrpc chmod o= / && btrpc doctor")
    #expect(well.status == 0 && well.lines.first == "All is well: 1 node in 1 cluster", "\(well)")
    #expect(well.lines.contains("- all backups of / are on the same disk as the store of /node1"), "\(well)")

    // Take the backup disk away. No folder is made in its place, and backups go on when the disk is back.
    let away = try await self.shell.run("mv kept away; btrpc backup run")
    #expect(away.status == 1 && away.errors.contains("There are no backups"), "\(away)")
    #expect(try await self.shell.run("btrpc backup create kept || btrpc backup schedule kept --no-timer").status == 1)
    #expect(!FileManager.default.fileExists(atPath: "\(self.directory)/kept"))
    #expect(try await self.shell.succeed("btrpc doctor").contains("- the last attempt to make a backup at "))
    try await self.shell.succeed("mv away kept && btrpc backup run")

    // The doctor names damage first, with the command that repairs it.
    let sick = try await self.shell.run(
      """
      for piece in $(find kept/pieces -type f); do printf X >> $piece; done
      btrpc backup verify kept; btrpc doctor
      """)
    #expect(sick.status == 1 && sick.output.contains("1. the last trial of the backups at "), "\(sick)")
    // The older backup needs a former version of a directory, which the cluster does not have any more.
    let mended = try await self.shell.run(
      "echo new | btrpc put - /new && btrpc backup create kept && btrpc backup verify kept")
    #expect(mended.status == 1 && mended.output.contains("cannot be restored"), "\(mended)")
    try await self.shell.succeed("btrpc backup prune kept --keep-last 1 && btrpc backup verify kept && btrpc doctor")
    let left = try await self.shell.succeed("btrpc backup schedule kept --remove; btrpc backup schedule")
    #expect(left.hasSuffix("nothing is scheduled\n"), "\(left)")
    try await process.stop()
  }

  @Test("a new schedule starts a timer, or fails with the line for cron, and a change leaves timers alone")
  func timer() async throws {
    // These tools only record their arguments, so no real timer is enabled.
    try await self.shell.succeed(
      #"""
      mkdir tools
      for tool in systemctl loginctl; do
        printf '#!/bin/sh\necho "%s $*" >> %s/called\ntest ! -e %s/broken\n' $tool "$PWD" "$PWD" > tools/$tool
        chmod +x tools/$tool
      done
      mkdir -p run/systemd
      touch run/systemd/private broken
      export PATH=$PWD/tools:$PATH XDG_CONFIG_HOME=$PWD/config XDG_RUNTIME_DIR=$PWD/run
      btrpc backup schedule other --no-timer
      test ! -e called
      fails_with '\*/15 .*btrpc --profile .*profile backup run' btrpc backup schedule kept
      btrpc backup schedule > plans
      grep /kept plans
      rm broken called
      btrpc backup schedule kept
      grep 'loginctl enable-linger' called
      grep 'systemctl --user enable --now btrpc-backup-.*timer' called
      grep --fixed-strings "$(realpath "$BLOCKTREE_PROFILE")" config/systemd/user/btrpc-backup-*.service
      rm called
      btrpc backup schedule kept --every hour
      btrpc backup schedule kept --remove
      test ! -e called
      """#)
  }

  @Test("a scheduled trial that cannot run is no verdict, and the next run repeats it")
  func trialWithoutVerdict() async throws {
    let process = try await self.node.start()
    try await self.shell.succeed(
      """
      btrpc backup schedule kept --no-timer --temporary room
      fails_saying() { if "${@:2}" > said; then return 1; fi; grep "$1" said; }
      fails_saying 'could not run' btrpc backup run --metrics backups.prom
      grep '^blocktree_backup_damaged.* 0$' backups.prom
      fails_saying 'could not run' btrpc doctor
      fails_saying '"hasVerdict" *: false' btrpc --json backup verify kept --temporary room
      test ! -e kept/last-trials.json
      mkdir room
      btrpc backup run > said
      grep 'as a trial' said
      btrpc --json backup schedule > plans
      test "$(grep -c 'trialObstacle\\|trialProblem' plans)" = 0
      """)
    try await process.stop()
  }

  @Test("each cluster has its own schedule, whose paths do not depend on the working directory")
  func schedules() async throws {
    let process = try await self.node.start()
    try await self.shell.succeed(
      """
      btrpc backup schedule kept --no-timer
      mkdir room
      btrpc backup schedule kept --no-timer --path / --temporary room
      grep "temporary.*$PWD/room" "$BLOCKTREE_PROFILE/backups.json"
      btrpc backup schedule kept --path "$(btrpc status | sed -n 's/^domain: *//p')" --remove
      """)
    let left = try await self.shell.succeed("btrpc backup schedule")
    #expect(left.contains("the domain to ") && left.split(separator: "\n").count == 1, "\(left)")
    #expect(try await self.shell.run("btrpc backup schedule kept --path / --remove").status == 1)
    try await process.stop()
  }

  @Test("a new target below the protected cluster is refused, but one in use goes on and fails the doctor")
  func targetBelowCluster() async throws {
    let process = try await self.node.start()
    try await self.shell.succeed(
      """
      trap 'kill $(jobs -p)' EXIT
      site() {
        btrpc mkdir /$1
        btnode request --dir $1 --listen \(NodeUnderTest.newHost()):$2 > request
        btrpc node add /$1/nas --services sector,filesystem --request request > join
        btnode join --dir $1 --credential join
        btnode run --dir $1 > $1.out 2> $1.log &
        until grep -q ^ready $1.out; do kill -0 $!; sleep 0.1; done
        until btrpc mkdir -p /$1/work; do kill -0 $!; sleep 0.1; done
      }
      refused() { if btrpc "$@" &> said; then return 1; fi; grep 'cannot be read without' said; }
      site a 7781; site b 7782
      refused backup create bt:///b/kept
      refused backup schedule --no-timer bt:///b/kept
      btrpc ln -s /a/work /link
      refused backup create --path /a bt:///link/kept
      if btrpc stat /b/kept || btrpc stat /a/work/kept; then exit 1; fi

      # Another site may use the target, which is still new for the root cluster.
      btrpc backup schedule --no-timer --path /a bt:///b/kept
      btrpc backup run
      btrpc doctor > said || test -s said
      if grep 'cannot be read without' said; then exit 1; fi
      refused backup create bt:///b/kept

      btrpc backup create --path / kept
      btrpc put -r kept /b/work
      btrpc backup create --path / bt:///b/work/kept 2> said
      grep 'warning: .* cannot be read without' said
      btrpc backup schedule --no-timer --path / bt:///b/work/kept
      btrpc backup run
      refused doctor
      """)
    try await process.stop()
  }

  @Test("backups can be stored in another domain, but not in the domain that they protect")
  func elsewhere() async throws {
    let process = try await self.node.start()
    let friend = try await NodeUnderTest.initialized()
    let other = try await friend.start()
    let target = "--target-profile \(friend.directory)/profile bt:///kept"
    try await self.shell.succeed("printf 'Meet at noon.' | btrpc put - /plan.txt")
    try await self.shell.succeed("head -c 100000 /dev/urandom | btrpc put - /large")
    let made = try await self.make(target)
    #expect(try await self.make(target).newBytes < made.bytes)
    // The next backup replaces pieces that were overwritten.
    try await self.shell.succeed(
      """
      there="btrpc --profile \(friend.directory)/profile"; $there get -r /kept copy
      cd copy
      piece=$(ls -S $(find pieces -type f) | sed -n 1p); tr '\\0' x < $piece | $there put - /kept/$piece
      """)
    #expect(try await self.make(target).newBytes > 0)
    #expect(try await self.verify(0, target).isWell)
    try await self.shell.succeed(
      """
      btrpc backup list \(target) | grep \(made.id)
      btrpc backup export \(target) exported
      btrpc cluster verify-backup exported
      btrpc backup prune \(target) --keep-last 1
      btrpc backup verify \(target)
      """)
    let own = try await self.shell.run("btrpc backup create bt:///kept")
    #expect(own.status == 1 && own.errors.contains("would be lost with it"), "\(own)")
    #expect(try await self.shell.run("btrpc ls /kept").status == 1)
    try await other.stop()
    try await process.stop()
  }
}
