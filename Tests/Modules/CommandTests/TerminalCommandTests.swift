// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import EmbeddedClusters
import TestSupport
import Testing

@Suite("Commands at a terminal and in a pipe", .timeLimit(.minutes(15)), .timed)
struct TerminalCommandTests {
  private func succeed(_ script: String) async throws {
    try await EmbeddedCluster.with { cluster in
      let scratch = try Scratch()
      try await Shell(directory: scratch.path, profile: cluster.profileDirectory).succeed(
        """
        at_terminal() { NO_COLOR=1 script -qec "$*" /dev/null < /dev/null | tr -d '\\r' > said; }
        \(script)
        """)
      withExtendedLifetime(scratch) {}
    }
  }

  @Test("ls marks directories, links, users and nodes, but only at a terminal", .needs("script"))
  func listing() async throws {
    try await self.succeed(
      """
      btrpc mkdir /d; btrpc ln -s d /link; btrpc user add /bob --create-profile bob
      at_terminal btrpc ls -h
      grep -x d/ said; grep -x link@ said; grep -x 'bob (user)' said; grep ' (node)$' said
      at_terminal btrpc ls -la /
      grep '^d.*  d/$' said; grep '  link -> d$' said; grep '  bob (user)$' said
      test "$(btrpc ls -ah / | grep -cxE 'bob|d|link')" = 3
      test "$(btrpc ls -lh /)" = "$(btrpc ls -l /)"
      btrpc ls --help | grep USAGE; btrpc df --help | grep USAGE; btrpc put -h | grep USAGE
      """)
  }

  @Test("a tree copy ends with a summary, but only at a terminal", .needs("script"))
  func summary() async throws {
    try await self.succeed(
      """
      mkdir -p t/sub out; echo 1234 > t/a; echo 12 > t/sub/b; ln t/a t/hard; ln -s a t/soft
      for command in 'put -r t /' 'get -r /t out'; do
        at_terminal btrpc $command; grep 'Copied 4 files (8B) in [^,]*$' said
        at_terminal btrpc $command --update; grep 'Copied 0 files (0B) in .*, skipped 4.$' said
        for option in --quiet --json --dry-run; do at_terminal btrpc $command $option; (! grep Copied said); done
        test -z "$(btrpc $command 2>&1)"
      done
      at_terminal btrpc cp -r /t /u; grep 'Copied 4 files (13B)' said
      (at_terminal btrpc put -r t missing /) || true; grep 'Copied 4 files.*errors' said
      """)
  }

  @Test("both programs suggest a command, and keep the status for wrong usage")
  func suggestions() async throws {
    try await self.succeed(
      """
      suggests() { status=0; ${@:2} 2> said || status=$?; test $status = 64; grep -x "Did you mean '$1'?" said; }
      suggests 'btrpc doctor' btrpc docter
      suggests 'btrpc backup list' btrpc backup lst a
      suggests 'btnode setup' btnode stup
      """)
  }
}
