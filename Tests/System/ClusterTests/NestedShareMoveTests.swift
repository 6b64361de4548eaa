// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import TestSupport
import Testing

@Suite("Moving shared folders by a copy", .needsMake, .timeLimit(.minutes(15)))
struct NestedShareMoveTests {
  private static let people: String = """
    for name in ann bob; do btrpc user add /$name --create-profile $name; done
    btrpc mkdir /site; btrpc trash keep / 30d
    """

  private static let moves: String = """
    ann() { btrpc --profile ann "$@"; }
    bob() { btrpc --profile bob "$@"; }
    refused() { if "$@"; then echo "not refused: $*" >&2; exit 1; fi; }
    btrpc mkdir -m 0777 /open /site/open /site/team; btrpc share add /site/team /ann /bob

    # A repeated restore does not fill a folder that lacks its share.
    ann mkdir -p /open/own/pay; ann share add /open/own/pay /ann; echo one | ann put - /open/own/pay/file
    ann rm -r /open/own
    refused ann trash restore /open/own --to /site/team/restored
    bob mkdir /site/team/restored/pay
    refused ann trash restore /open/own --to /site/team/restored
    refused bob cat /site/team/restored/pay/file

    # The owner and the key of a replaced directory give no access.
    bob mkdir /site/open/owned; btrpc mkdir /site/open/keyed; btrpc grant /site/open/keyed /bob --key
    for name in owned keyed; do
      btrpc mkdir /$name; btrpc share add /$name /ann; echo one | ann put - /$name/file
      btrpc mv /$name /site/open
      ann cat /site/open/$name/file; denied bob cat /site/open/$name/file
    done

    # A refused move copies nothing.
    btrpc mkdir -p /team/plan/pay; btrpc share add /team /ann /bob; btrpc share add /team/plan/pay /ann
    ann mkdir -p /open/plan/pay; ann share add /open/plan/pay /ann
    refused ann mv /team/plan /site/team; refused bob mv /team/plan /site/team; refused ann mv /open/plan /site/team
    refused btrpc stat /site/team/plan
    btrpc mv /team/plan /site/team
    btrpc mv /site/team/plan /left 2>&1 | grep 'except for the shared folders'

    # A cut ends only on request.
    btrpc mkdir -p /tree/cut; btrpc grant /tree/cut /node1 --key; btrpc revoke /tree/cut --parent
    refused btrpc mv /tree /site/open
    btrpc mv --accept-readers /tree /site/open 2>&1 | grep 'its key for /node1'

    # A move undoes no change of access. A full pipe holds it at its note about a removed member.
    btrpc user add /gone --create-profile gone
    btrpc mkdir -p /busy/inner; btrpc share add /busy/inner /bob /gone; btrpc grant /busy /bob
    echo one | bob put - /busy/inner/file; btrpc user remove /gone; mkfifo notes
    for change in 'chmod 0700 /busy' 'revoke /busy /bob' 'share remove /busy/inner /bob'; do
      exec 3<>notes; refused dd if=/dev/zero of=notes bs=4096 oflag=nonblock
      btrpc mv /busy /site/open 2>notes &
      until btrpc stat /site/open/busy/inner; do kill -0 $!; sleep 0.05; done
      btrpc $change
      exec 4<notes 3>&-; grep -ao 'changed during the move' <&4
      refused wait $!; refused btrpc stat /site/open/busy; btrpc cat /busy/inner/file
    done

    # Files in a share may pass to the mover meanwhile, as in a handover. Any further change keeps the original.
    # Here the pipe holds the move after its copies, at its note about the trash.
    btrpc rm -r /busy/inner; btrpc share add /busy /bob; bob mkdir /busy/a
    for name in x y; do echo one | bob put - /busy/a/$name; done
    exec 3<>notes; refused dd if=/dev/zero of=notes bs=4096 oflag=nonblock
    btrpc mv /busy /site/open 2>notes &
    for name in x y; do until btrpc stat /site/open/busy/a/$name; do kill -0 $!; sleep 0.05; done; done
    btrpc chown -R /owner /busy/a; btrpc chmod 0700 /busy/a/y
    exec 4<notes 3>&-; grep -ao '/busy/a/y: the file changed' <&4
    refused wait $!; test "$(btrpc ls /busy/a)" = y; btrpc cat /site/open/busy/a/x
    """

  @Test("A share keeps its people, or its files stay where they are")
  func keepsPeople() async throws {
    try await DaemonCluster.with(1) { cluster in
      let scratch = try Scratch()
      let shell = Shell(directory: scratch.path, profile: cluster.profileDirectory)
      try await shell.succeed(Self.people)
      try await cluster.add(1, to: "/site")
      try await shell.succeed(Self.moves)
      withExtendedLifetime(scratch) {}
    }
  }
}
