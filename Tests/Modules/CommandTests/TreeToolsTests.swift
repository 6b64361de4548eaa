// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import EmbeddedClusters
import TestSupport
import Testing

@Suite("Searching, measuring and comparing trees", .timeLimit(.minutes(15)), .timed)
struct TreeToolsTests {
  /// The local tree `t` and its copy `/t`. `ends STATUS COMMAND` writes the output to `out` and `said`.
  private func succeed(_ script: String) async throws {
    try await EmbeddedCluster.with { cluster in
      let scratch = try Scratch()
      try await Shell(directory: scratch.path, profile: cluster.profileDirectory).succeed(
        """
        ends() { status=0; "${@:2}" > out 2> said || status=$?; cat out said; test $status = $1; }
        is() { printf '%s\\n' "$@" | diff - out; }
        mkdir -p t/Docs/deep t/empty
        head -c 100 /dev/urandom > 't/Docs/Tax 2026.txt'; head -c 3000000 /dev/urandom > t/Docs/deep/film
        printf 12345 > t/$'cafe\\xcc\\x81'; ln 't/Docs/Tax 2026.txt' t/hard; ln -s Docs t/link; ln -s /etc/hosts t/far
        btrpc trash keep / 1d; btrpc put -r t /
        \(script)
        """)
      withExtendedLifetime(scratch) {}
    }
  }

  @Test("search ignores case and Unicode form, and ls -R lists each directory once")
  func search() async throws {
    try await self.succeed(
      """
      ends 0 btrpc search tAX /t; is '/t/Docs/Tax 2026.txt'
      ends 0 btrpc search $'CAF\\xc3\\x89'; is /t/$'cafe\\xcc\\x81'
      ends 0 btrpc search '' /t; find t -mindepth 1 | sed 's,^,/,' | sort | diff - <(sort out)
      ends 0 btrpc --json search deep /t/; grep -F '"type":"directory"' out
      ends 1 btrpc search a /missing
      ends 64 btrpc search /t
      ends 0 btrpc ls -R /t/Docs; is /t/Docs: 'Tax 2026.txt' deep '' /t/Docs/deep: film
      ends 0 btrpc --json ls -R /t; test $(grep -c '"path"' out) = $(find t -mindepth 1 | wc -l)
      """)
  }

  @Test("du counts hard links once, and the trash separately")
  func usage() async throws {
    try await self.succeed(
      """
      row() { grep -F "\\"path\\":\\"$1\\"" out | grep -F "\\"bytes\\":$2," | grep -F "\\"trashBytes\\":$3,"; }
      ends 0 btrpc --json du /t
      row /t 3000105 0; row /t/Docs 3000000 0; row /t/empty 0 0
      grep -o '"path":"[^"]*' out | cut -c9- | diff - <(printf '%s\\n' /t/Docs/deep /t/Docs /t/empty /t)
      printf 1234567 | btrpc put - /t/Docs/deep/film; ends 0 btrpc --json du /t/Docs/deep/film
      row /t/Docs/deep/film 7 3000000; btrpc rm -r /t/Docs/deep /t/hard
      ends 0 btrpc --json du -d1 /t
      row /t 105 3000007; row /t/Docs 100 3000007; test $(grep -c path out) = 3
      ends 0 btrpc du -sh /t; is 'Files  Trash  Path' '  105   2.9M  /t'
      ends 1 btrpc du /missing
      """)
  }

  @Test("search and du make about one call for each directory without a trash")
  func callCount() async throws {
    try await DaemonCluster.with(1, metrics: true) { cluster in
      let scratch = try Scratch()
      try await Shell(directory: scratch.path, profile: cluster.profileDirectory).succeed(
        "mkdir -p t/{1..50}; touch t/{1..50}/{a,b,c}; btrpc put -r t /")
      for command in [["search", "a"], ["du", "-s"]] {
        let before = try await cluster.metric("blocktree_calls_total", of: 0)
        try await cluster.btrpc(command[0], command[1], "/t")
        #expect((51...60).contains(try await cluster.metric("blocktree_calls_total", of: 0) - before))
      }
      withExtendedLifetime(scratch) {}
    }
  }

  @Test("a directory that is moved during a search is named, and makes the result incomplete")
  func movedDirectory() async throws {
    // The output fills the pipe, so the walk waits in the top directory until the move is done.
    try await self.succeed(
      """
      mkdir -p wide/sub; touch wide/sub/file wide/$(printf %0200d 0){1..1000}; btrpc put -r wide /
      status=0
      btrpc search '' /wide 2> said | { head -c 1; btrpc mv /wide/sub /wide/moved; cat; } > out || status=$?
      cat said; test $status = 1; grep /wide/sub said
      """)
  }

  @Test("errors in JSON name the path that is wrong")
  func missingOperand() async throws {
    try await self.succeed(
      """
      blames() { ends 1 btrpc --json "${@:2}"; grep -F "\\"path\\":\\"$1\\"" said; }
      blames /nope ln /nope /t/new; blames /nope/new ln /t/hard /nope/new
      blames /nope mv /nope /t/new; blames /nope/new mv /t/hard /nope/new
      blames /t ln /t /new; blames /t rm /t; blames /t/hard search a /t/hard
      """)
  }

  @Test("--json says that a failed command may have done its work under a lock")
  func failureUnderLock() async throws {
    try await self.succeed(
      """
      ends 1 btrpc --json lock /t/lock -- false; grep -F '"mayBeDone":true' said
      ends 1 btrpc --json lock /nope/lock -- true; grep -F '"mayBeDone":false' said
      """)
  }

  @Test("a private directory is named, and makes the result incomplete")
  func privateDirectory() async throws {
    try await self.succeed(
      """
      btrpc user add /bob --create-profile bob; btrpc chmod 0700 /t/Docs/deep
      for command in 'search film' 'du -s' 'ls -R' 'diff t'; do
        ends 1 btrpc --profile bob $command /t
        grep /t/Docs/deep said; (! grep film out)
      done
      ends 1 btrpc --profile bob du -s /t; grep -F ' 105+ ' out
      """)
  }

  @Test("diff finds each kind of difference, also in a file of the same size and time")
  func comparison() async throws {
    try await self.succeed(
      """
      ends 0 btrpc diff t /t; test ! -s out; grep 'no differences; 6 files are equal' said
      grep '1 symbolic link leads out of the tree.*t/far' said
      ln -s ../../hard t/Docs/deep/near; ln -s ../../../t t/Docs/deep/up; btrpc put -r t /
      ends 0 btrpc diff t /t; grep '2 symbolic links lead out of the tree.*t/Docs/deep/up' said
      status=0; btrpc --json diff t /t > /dev/full || status=$?; test $status = 1
      ln -s t alias; ends 0 btrpc diff alias /t; ends 0 btrpc diff t/hard /t/hard
      flip() { cp -p "$1" old; printf 'flipped!' | dd of="$1" bs=1 seek=$2 conv=notrunc; touch -r old "$1"; }
      flip t/Docs/deep/film 2999992; flip t/hard 50
      ln -sfn empty t/link; rmdir t/empty; mkdir -p t/new/sub; mkfifo t/pipe; mv t/cafe* t/$'caf\\xc3\\xa9'
      ends 1 btrpc diff t /t; LC_ALL=C sort -o out out
      is 'different: /t/Docs/Tax 2026.txt' 'different: /t/Docs/deep/film' 'different: /t/hard' 'different: /t/link' \\
        $'extra: /t/cafe\\xcc\\x81' 'extra: /t/empty' $'missing: /t/caf\\xc3\\xa9' 'missing: /t/new' 'missing: /t/pipe'
      ends 0 btrpc diff t /t --exclude '*[!r]' --exclude nothing
      grep 'has left out 8 entries' said; grep "'nothing' has matched nothing" said
      ends 1 btrpc diff t /missing; ends 1 btrpc diff missing /t; ends 1 btrpc diff t/hard /t
      """)
  }

  @Test("--exclude sees only the path as typed, and names a pattern that matched nothing")
  func exclusions() async throws {
    try await self.succeed(
      """
      (cd t; btrpc put -r --exclude 't/*' --exclude far . /one 2> ../said)
      test "$(cat said)" = "btrpc: --exclude 't/*' has matched nothing"
      ends 0 btrpc diff --exclude far t /one
      ends 0 btrpc get -r --exclude '*/Docs' /t/. two; test -d two/Docs; grep 'matched nothing' said
      ends 0 btrpc get -r --exclude '*/Docs' /t three; test ! -e three/Docs; test ! -s said
      """)
  }

  @Test("copies warn of patterns that leave no file")
  func exclusionWarnings() async throws {
    try await self.succeed(
      """
      touch t/.env t/Docs/.env
      ends 0 btrpc put -r --exclude '*/.env' t/. /one; btrpc stat /one/.env
      ends 0 btrpc put -r --exclude '*/.env' --exclude /.env --exclude far t/. /two; test ! -s said
      ends 0 btrpc put -r --exclude 't/*' t /none; grep 'left out everything' said
      ends 0 btrpc get -r --exclude film /t/Docs/deep none; grep 'left out everything' said
      ends 0 btrpc put -r --update --exclude far --exclude .env t /; (! grep 'left out everything' said)
      """)
  }

  @Test("diff skips nothing by accident, and --one-way ignores extra files")
  func comparisonOptions() async throws {
    try await self.succeed(
      """
      touch t/top.pdf t/Docs/inner.pdf
      ends 1 btrpc diff -r --exclude '*/*.pdf' t /t; is 'missing: /t/top.pdf'; grep 't/Docs/inner.pdf: skipped' said
      touch t/{1..20}.pdf
      ends 0 btrpc diff --exclude 't/*.pdf' --exclude inner.pdf t /t; test $(grep -c 't/[^/]*pdf: skipped' said) = 21
      ends 1 btrpc diff --exclude 't/*' t /t; grep 'no file was compared' said
      rm t/*.pdf t/Docs/*.pdf t/hard
      ends 1 btrpc diff t /t; is 'extra: /t/hard'
      ends 0 btrpc diff --one-way t /t; test ! -s out
      touch t/new; ends 1 btrpc diff --one-way t /t; is 'missing: /t/new'
      mkdir -p card/Docs; ends 1 btrpc diff --one-way card /t; grep 'no file was compared, because card has no' said
      ends 1 btrpc diff -q card/Docs /t/empty; grep 'no file was compared' said
      """)
  }

  @Test("copies warn of surprises, and keep unchanged links out of the trash")
  func copies() async throws {
    try await self.succeed(
      """
      for _ in 1 2; do btrpc cp -r /t/. /copy; done
      ends 0 btrpc trash list /copy; is 'there are no removed files to restore'; test ! -s said
      ends 0 btrpc trash list /mnt/folder; grep 'does not exist' said
      echo good > plan; touch -d '2 hours ago' plan; btrpc put --keep-newer plan /t
      echo spoilt > plan; touch -d '1 hour ago' plan; ends 0 btrpc put --keep-newer plan /t; test ! -s said
      btrpc versions /t/plan --restore last
      ends 0 btrpc put --keep-newer plan /t; grep 'previous version' said
      mkdir links; ln -s "$PWD/plan" links/plan; btrpc mkdir "/$(cut -d/ -f2 <<< "$PWD")"
      ends 0 btrpc put -r links /; grep 'does not exist in the domain' said
      """)
  }

  @Test("btnode fails if its output is lost, and moves the owner's profile to another disk")
  func nodeSetup() async throws {
    try await self.succeed(
      """
      status=0; btnode request --dir asking --listen 127.0.0.1:1 > /dev/full || status=$?; test $status = 1
      for words in {btnode,btrpc}' '--{help,version}; do status=0; $words > /dev/full || status=$?; test $status = 1; done
      other=$(mktemp --directory --tmpdir=/dev/shm); trap 'rm -r "$other"' EXIT
      export BLOCKTREE_PROFILE=$other/profile; unset SUDO_USER SUDO_UID
      ends 0 btnode setup --new --dir node --listen 127.0.0.1:0 --root-key-to root-key.pem
      test -s $other/profile/profile.json -a ! -e node/profile
      ends 64 btnode setup --new --dir second --root-key-to -
      ends 0 btnode init --dir third --listen 127.0.0.1:1 --root-key-to $other/key.pem; grep 'only in memory' out
      """)
  }

  @Test("an unknown command fails, also with a request for help")
  func unknownCommand() async throws {
    try await self.succeed(
      """
      for line in 'size -sh' '--json size -h' 'trash size -h' 'help trash size' 'backup size --help'; do
        ends 64 btrpc $line
      done
      ends 64 btnode size -h
      for line in -h 'trash -h' 'help trash list' '--timeout 5 trash list -h'; do ends 0 btrpc $line; grep USAGE out; done
      """)
  }
}
