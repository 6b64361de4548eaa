// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import TestSupport
import Testing

@Suite(
  "Work in a shared folder below closed directories", .needsMake, .timeLimit(.minutes(15)), .timed,
  .needs("mounts"))
struct SharedFolderWorkTests {
  private static let functions: String = """
    ann() { btrpc --profile ann "$@"; }
    refused() { if "$@"; then echo "not refused: $*" >&2; exit 1; fi; }
    team=/closed/deep/team

    """

  private static let copies: String = """
    btrpc user add /ann --create-profile ann
    btrpc mkdir --parents $team /site /tree/inner; btrpc chmod 700 /closed
    btrpc share add $team /ann; btrpc share add --read-only /tree/inner /ann
    mkdir -p work/sticky; echo one | tee work/{secret,plain,sticky/file}
    chmod 600 work/secret; chmod 644 work/plain; chmod 1750 work/sticky
    btrpc put -r work $team; btrpc put work/plain /tree/inner/file
    echo two > work/secret; ann put -r work $team
    ann get -r $team/work copy; diff -r work copy
    ann mkdir --parents $team/a/b
    """

  private static let moves: String = """
    mkdir all
    btrpc mount --foreground / all > /dev/null 2> log & mount=$!
    trap 'kill $mount' EXIT
    until mountpoint -q all; do kill -0 $mount; sleep 0.02; done
    refused mv all/tree all/site/tree
    btrpc mkdir $team/{own,mixed}; ann put -m 0644 work/plain $team/mixed/file; btrpc mkdir -m 0700 /site/private
    mv all$team/own all/site; refused mv all$team/mixed all/site; mv all$team/mixed all/site/private
    btrpc umount all; wait $mount; trap - EXIT
    grep -q "Use 'btrpc mv'" log
    btrpc mv /tree /site
    test $(ann cat /site/tree/inner/file) = one; denied ann rm /site/tree/inner/file
    btrpc mv $team/work/plain /site; denied ann cat /site/plain
    echo one | ann put - $team/a/file; btrpc mv $team/a / 2>&1 | grep 'automatic share'
    btrpc mv /a /site; denied ann cat /site/a/file
    ann ln -s work $team/link; btrpc mv $team/link /site/tree/inner; btrpc ls -l /site/tree/inner | grep '/ann .* link'
    """

  private static let mounted: String = """
    test -O $work/secret -a -r $work/secret -a -w $work/secret -a ! -x $work/secret
    echo three >> $work/secret; chmod 660 $work/secret; sed -i s/two/four/ $work/secret; rm $work/sticky/file
    test "$(echo $(btrpc cat $team/work/secret))" = "four three"
    btrpc share add --read-only $team /ann
    test -r $work/secret -a ! -w $work/secret; refused touch $work/secret
    ls -l $work; cat $work/secret; exec 3< $work/secret
    btrpc share remove $team /ann
    denied cat $work/secret; denied ls $work; refused cat <&3
    """

  @Test("A member copies and edits the files of others until it is removed, and a move to a site keeps a share")
  func work() async throws {
    try await DaemonCluster.with(1) { cluster in
      let scratch = try Scratch()
      let shell = Shell(directory: scratch.path, profile: cluster.profileDirectory)
      try await shell.succeed(Self.functions + Self.copies)
      try await cluster.add(1, to: "/site")
      try await shell.succeed(Self.functions + Self.moves)
      try await MountedFolder.with("/closed/deep/team/work", profile: "\(scratch.path)/ann", ["--defer"]) { work in
        _ = try await shell.succeed(Self.functions + "work=\(work)\n" + Self.mounted)
      }
      withExtendedLifetime(scratch) {}
    }
  }
}
