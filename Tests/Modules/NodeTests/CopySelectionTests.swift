// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import EmbeddedClusters
import TestSupport
import Testing

@Suite("Choosing the files of put and get", .timeLimit(.minutes(15)), .timed)
struct CopySelectionTests {
  /// Runs a script after `t` was copied to `/t` and to `out/t`.
  private func succeed(_ script: String) async throws {
    try await EmbeddedCluster.with { cluster in
      let scratch = try Scratch()
      try await Shell(directory: scratch.path, profile: cluster.profileDirectory).succeed(
        """
        umask 022
        mkdir -p t/sub out
        for name in a b c sub/d; do echo old > t/$name; done
        ln -s a t/link; touch -h -d 2020-01-01 t/* t/sub/d
        btrpc put -r t /; btrpc get -r /t out
        files() { (cd $1; find . ! -type d | sort | xargs); }
        \(script)
        """)
      withExtendedLifetime(scratch) {}
    }
  }

  @Test("An update names and keeps each newer file, which a plain copy replaces", arguments: ["update", "keep-newer"])
  func newerFiles(option: String) async throws {
    try await self.succeed(
      """
      echo mine > out/t/sub/d; echo theirs | btrpc put - /t/a
      btrpc get -r --\(option) /t out 2> said
      btrpc get --\(option) /t/sub/d out/t/sub/d
      test "$(cat out/t/sub/d out/t/a | xargs)" = 'mine theirs'
      test "$(cut -d: -f2 said)" = ' out/t/sub/d'
      btrpc get -r /t out; test "$(cat out/t/sub/d)" = old

      echo new > t/b
      btrpc put -r --\(option) t / 2> said
      btrpc put --update --keep-newer t/a /t
      test "$(btrpc cat /t/a /t/b | xargs)" = 'theirs new'
      test "$(cut -d: -f2 said)" = ' /t/a'
      btrpc put -r t /; test "$(btrpc cat /t/a)" = old
      """)
  }

  @Test("--update skips a file that is saved during the transfer, and succeeds")
  func savedMeanwhile() async throws {
    // The command opens the pipe after its comparison.
    try await self.succeed(
      """
      mkfifo pipe
      btrpc put --update pipe /t/a 2> said & copy=$!
      exec 3> pipe; echo theirs | btrpc put - /t/a; echo mine >&3; exec 3>&-
      wait $copy; grep '/t/a: skipped, because this file has changed' said
      test "$(btrpc cat /t/a)" = theirs
      """)
  }

  @Test("--update replaces nothing in a directory that it cannot list")
  func unknownTimes() async throws {
    try await self.succeed(
      """
      btrpc user add /bob --create-profile bob
      btrpc mkdir -m 0777 /drop; echo newer | btrpc --profile bob put - /drop/a; btrpc chmod 0733 /drop
      fails_with 'cannot find out' btrpc --profile bob put -r --update t/. /drop
      test "$(btrpc cat /drop/a)" = newer
      """)
  }

  @Test("--dry-run prints what would be copied, and changes nothing")
  func dryRun() async throws {
    try await self.succeed(
      """
      state() { find out -printf '%p %m %T@ %C@\\n'; btrpc ls -l / /t /t/sub; }
      mkdir t/new; echo 1 > t/new/f; echo changed > t/a; chmod 600 t/b out/t/c; rm out/t/link out/t/sub/d
      state > before
      test "$(btrpc put -r --update --dry-run t / | xargs)" = 't/a -> /t/a t/new/f -> /t/new/f'
      test "$(btrpc put -r --dry-run t /other | wc -l)" = 6
      test "$(btrpc put --dry-run t/a /single)" = 't/a -> /single'
      test "$(btrpc get -r --update --dry-run /t out | xargs)" = '/t/link -> out/t/link /t/sub/d -> out/t/sub/d'
      test "$(btrpc get -r --dry-run /t out/other | wc -l)" = 5
      btrpc get --json --dry-run /t/a out/single | grep '"local" : "out/single"'
      state | diff before -
      fails_with 'not standard input' btrpc put --dry-run - /single < /dev/null
      """)
  }

  @Test("--exclude leaves out files and whole directories")
  func exclusions() async throws {
    try await self.succeed(
      """
      echo 1 > t/sub/a; mkfifo t/pipe
      btrpc put -r --exclude /a --exclude 'l*' --exclude b/ --exclude "$PWD/t/pipe" t /u
      btrpc get -r /u all; test "$(files all)" = './b ./c ./sub/a ./sub/d'
      btrpc get -r --exclude sub/ --exclude /u/b /u some; test "$(ls some)" = c
      btrpc put --exclude c t/b t/c /; test "$(btrpc ls / | grep -x '[bc]')" = b
      """)
  }

  @Test("put -r restricts an existing directory like its source, but never lets more users in")
  func existingDirectories() async throws {
    try await self.succeed(
      """
      btrpc mkdir -p -m 0700 /closed/sub; btrpc chmod 0700 /closed /t; echo diary | btrpc put - /closed/diary
      for option in -r '-r --update'; do
        btrpc put $option t/. /closed 2>&1 | grep 'stricter modes'
        btrpc put $option t /
        for path in /closed /closed/sub /t; do btrpc stat $path | grep 0700; done
      done
      btrpc mkdir /open; chmod 700 t
      btrpc put -r t/. /open 2>&1 | grep '/open: its mode was 0755'
      btrpc stat /open | grep 0700
      """)
  }

  @Test("DIR/. means the same in each run, and an update warns before it nests a copy")
  func contents() async throws {
    try await self.succeed(
      """
      ln -s out linked
      for _ in 1 2; do btrpc put -r t/. /p; btrpc cp -r /p/. /q; btrpc get -r /q/. r; done
      btrpc get -r /q/. linked; test -L linked; cmp out/a t/a
      diff -r t r
      fails_with 'not a directory' btrpc get -r /t/a/. x
      fails_with 'not a directory' btrpc cp -r /t/a/. /x

      btrpc put -r --update t /copy 2>&1 | diff /dev/null -
      btrpc put -r --update t /copy 2>&1 | grep -F 'goes to /copy/t; to update /copy itself, name the source as t/.'
      btrpc get -r --update /t copy 2>&1 | diff /dev/null -
      btrpc get -r --update /t copy 2>&1 | grep -F 'goes to copy/t'
      btrpc mkdir /backup; btrpc put -r --update t /backup 2>&1 | diff /dev/null -
      """)
  }
}
