// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import Foundation
import TestSupport
import Testing

@Suite(
  "A mount that defers new files", .needsMake, .timeLimit(.minutes(15)), .timed,
  .needs("mounts"))
struct DeferringMountTests {
  private static let archive: String = """
    mkdir -p source/{a,b,c}/sub
    for name in source/{a,b,c}/{,sub/}{1..20}; do echo $name > $name; done
    : > source/a/empty
    chmod 444 source/a/1*; chmod 660 source/b/1*; chmod 750 source/c/sub
    find source -exec touch --date 2020-01-01 {} +
    tar cf source.tar -C source .
    """

  private static let barriers: String = """
    stored() { test "$(btrpc cat /tree/$1)" = $2; }
    cd $folder/root
    echo 1 > one; number=$(stat -c %i one); sync one; stored root/one 1
    test $(stat -c %i $plain/root/one) = $number
    echo 2 > two; mv one moved; stored root/two 2
    echo 3 > three; ln three linked; stored root/linked 3
    echo 4 > four; flock moved true; stored root/four 4
    cp four copy; rm four; stored root/copy 4
    mkdir full; echo 5 > full/five; if rmdir full; then exit 1; fi
    echo 6 > full/six; test "$(echo full/*)" = "full/five full/six"
    (umask 777; exec 3> closed; rm closed; echo 7 >&3)
    (umask 222; seq 200000 > large); sync large; seq 200000 | cmp - $plain/root/large
    test $(stat -c %a $plain/root/large) = 444
    echo last > last
    """

  /// At a quota, writes fail at once, so even programs that the mount does not know keep their sources.
  private static let refusals: String = """
    btrpc mkdir /small; btrpc quota set /small 300K
    head -c 400K /dev/zero | tr -c x x > text; gzip < text | btrpc put - /small/a.gz
    folder=$PWD/small; mkdir $folder
    btrpc mount --defer --foreground /small $folder > /dev/null 2>&1 & mount=$!
    trap 'cd /; kill $mount || true' EXIT
    until mountpoint -q $folder; do kill -0 $mount; sleep 0.02; done
    cd $folder
    echo 1 > note
    cp "$(command -v mv)" ../unknown
    if ../unknown ../text moved; then exit 1; fi
    test -s ../text; rm moved
    if gunzip a.gz; then exit 1; fi
    gunzip --test a.gz
    if cp ../text note; then exit 1; fi
    test $(cat note) = 1; sync .
    cd /; btrpc umount $folder
    wait $mount
    """

  /// Stops the mount while it has a file in memory. On a busy machine, the mount can be faster, so this tries again.
  private static let collision: String = """
    mkdir folder
    btrpc mount --defer --no-leases --foreground /tree folder > /dev/null 2> log & mount=$!
    trap 'kill -CONT $mount && kill $mount || true' EXIT
    until mountpoint -q folder; do kill -0 $mount; sleep 0.02; done
    echo reserves ids > folder/first
    for name in {1..10}; do
      echo mine > folder/$name; kill -STOP $mount
      echo theirs | btrpc put - /tree/$name; kill -CONT $mount
      sync -f folder || break
    done
    test "$(echo $(cat folder/$name folder/$name.conflict-*))" = "theirs mine"
    grep -q "stored as /tree/$name.conflict-" log
    if btrpc umount folder; then exit 1; fi
    wait $mount
    """

  @Test("tar needs less than half a log entry for each file, barriers wait, and failures destroy no other file")
  func deferring() async throws {
    try await DaemonCluster.with(1) { cluster in
      let scratch = try Scratch()
      let shell = Shell(directory: scratch.path, profile: cluster.profileDirectory)
      func entryCount() async throws -> UInt64 {
        try await cluster.withClient { try await $0.cluster.status().appliedIndex }
      }
      try await shell.succeed(Self.archive + "\nbtrpc mkdir --parents /tree/root /tree/user")
      try await MountedFolder.with("/tree", profile: cluster.profileDirectory, ["--read-only"]) { plain in
        try await MountedFolder.with("/tree", profile: cluster.profileDirectory, ["--defer"]) { folder in
          for (name, options) in [("root", ""), ("user", "--no-same-owner --no-same-permissions")] {
            // Batches are limited in time, so they are small while the machine is very busy.
            try await eventually("120 files take at most 60 entries") {
              try await shell.succeed("rm -rf \(folder)/\(name)/{a,b,c}")
              let before: UInt64 = try await entryCount()
              try await shell.succeed("umask 002; tar xf source.tar \(options) -C \(folder)/\(name); sync \(folder)")
              return try await entryCount() - before <= 60
            }
            try await shell.succeed(
              #"""
              list() { find $1 -mindepth 1 -printf '%P %m %T@\n' | sort; }
              diff -r source \#(plain)/\#(name); diff <(list source) <(list \#(plain)/\#(name))
              """#)
          }
          try await shell.succeed("folder=\(folder) plain=\(plain)\n" + Self.barriers)
        }
      }
      try await shell.succeed("test $(btrpc cat /tree/root/last) = last\n" + Self.collision)
      try await shell.succeed(Self.refusals)
      withExtendedLifetime(scratch) {}
    }
  }
}
