// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

/// Mounts directories of a domain with the programs that people use.
@Suite(
  "btrpc mount", .needsMake, .serialized, .scene(), .timeLimit(.minutes(15)), .timed,
  .needs("mounts"))
struct MountCommandTests {
  private let scratch: Scratch
  private let bash: Shell

  init() throws {
    let scene = try Scene.current
    self.scratch = try Scratch()
    self.bash = Shell(directory: self.scratch.path, profile: "\(scene.directory)/node/profile")
  }

  /// Runs a script in which each command must succeed, while `path` is mounted at the folder `m`.
  @discardableResult
  private func mounted(_ path: String, _ options: String, _ lines: String) async throws -> String {
    try await self.bash.succeed(
      """
      export XDG_STATE_HOME=$PWD/state
      mkdir -p m
      trap 'test ! -d m/. || btrpc umount --force m || true' EXIT
      btrpc mount \(options) \(path) m
      \(lines)
      btrpc umount m
      trap - EXIT
      """)
  }

  @Test("a mount keeps other machines' content, but not its own temporary files", arguments: ["", "--defer"])
  func trash(options: String) async throws {
    let top = "/kept\(options)"
    try await self.bash.succeed("btrpc mkdir \(top); btrpc trash keep \(top) 1d")
    try await self.mounted(
      top, options,
      """
      head -c 9M /dev/urandom > large
      for round in 1 2 3; do
        touch large; cp -p large m/a; cp large m/a; echo more >> m/a; chmod 600 m/a; mv m/a m/b; echo more >> m/b
        seq 99 > m/c; sed -i s/1/2/ m/c; mv m/c m/b; install large m/b; ln -s a/long/link/target m/l; rm m/b m/l
      done
      test "$(btrpc trash list \(top) 2>&1)" = 'there are no removed files to restore'

      for name in sed cp install rm; do echo "the work of a colleague" | btrpc put - \(top)/$name; done
      sed -i s/work/edit/ m/sed; cp large m/cp; install large m/install; install large m/install; sync m
      for name in sed cp install; do btrpc versions \(top)/$name --show last | grep --quiet work; done
      rm m/rm; btrpc trash restore \(top)/rm

      # A colleague appends while a local program has the file open.
      exec 3>> m/log; seq 99 >&3; sync m/log
      btrpc rpc blocktree.v1.FilesystemService/Write \\
        '{"header": {"path": "\(top)/log", "writeMode": "WRITE_MODE_APPEND"}, "data": "dGhlaXJz"}'
      seq 99 >&3; exec 3>&-; rm m/log
      btrpc trash restore \(top)/log; grep --quiet theirs m/log
      """)
  }

  @Test("a file that was moved in goes to the trash, also after changes", arguments: ["", "--defer", "--async"])
  func movedIn(options: String) async throws {
    let top = "/moved\(options)"
    try await self.bash.succeed("btrpc mkdir \(top); btrpc trash keep \(top) 1d")
    try await self.mounted(
      top, options,
      """
      for time in 2019-01-01 '20 minutes ago' '5 hours'; do
        for name in plain appended touched renamed; do seq 99 > $name; done; echo pin > short
        touch -d "$time" plain appended touched renamed short; mv plain appended touched renamed short m
        echo more >> m/appended; touch m/touched m/short m/renamed; mv m/renamed m/other
        for name in plain appended touched other short; do rm m/$name; done
      done
      test "$(btrpc trash list \(top) | grep --count '^20')" = 15
      """)
  }

  @Test("an emptied large file becomes a version, and keeps its number", arguments: ["", "--defer", "--cache=5"])
  func emptiedLarge(options: String) async throws {
    let top = "/emptied\(options)"
    try await self.bash.succeed("btrpc mkdir \(top); btrpc trash keep \(top) 1d")
    try await self.mounted(
      top, options,
      """
      echo old > sparse; truncate -s 17M sparse; echo new > new
      for name in cp call open; do btrpc put sparse \(top)/$name; done
      numbers=$(stat -c %i m/cp m/call m/open)
      cmp sparse m/cp; cp new m/cp
      perl -e 'truncate("m/call", 0) or die'; cat new >> m/call
      exec 3< m/open; cp new m/open; test "$(cat <&3)" = new; exec 3<&-
      sync m
      test "$(stat -c %i m/cp m/call m/open)" = "$numbers"
      for name in cp call open; do cmp new m/$name; btrpc cat \(top)/$name | cmp new; done
      for name in cp call; do btrpc versions \(top)/$name --show last | cmp sparse; done
      """)
  }

  @Test("a mounted directory is a folder that every program can use")
  func programs() async throws {
    try await self.bash.succeed("btrpc mkdir /m; echo first | btrpc put - /m/a")
    try await self.mounted(
      "/m", "",
      """
      test "$(cat m/a)" = first
      echo second >> m/a
      test "$(btrpc cat /m/a | xargs)" = 'first second'
      echo third | btrpc put - /m/b
      test "$(cat m/b)" = third
      sed -i s/third/fourth/ m/b
      test "$(btrpc cat /m/b)" = fourth

      head -c 3000000 /dev/urandom > large
      cp -p large m/large
      cmp large m/large
      btrpc cat /m/large | cmp - large
      test "$(stat -c %Y m/large)" = "$(stat -c %Y large)"

      mkdir m/d
      mv m/a m/b m/d
      ln -s ../large m/d/l
      ln m/d/a m/d/c
      test "$(stat -c %h m/d/c)" = 2
      cmp m/d/l large
      test "$(ls m/d | xargs)" = 'a b c l'
      (! rmdir m/d)
      rm -r m/d
      test "$(btrpc ls /m | xargs)" = large

      btrpc --json mount --list | grep --quiet '"path" : "/m"'
      df m
      """)
    let end = try await self.bash.run("ls m; btrpc umount m")
    #expect(end.output.isEmpty && end.status == 1 && end.errors.contains("not a folder that 'btrpc mount' has mounted"))
  }

  @Test("shared files stay shared when programs save them, and closed files stay closed")
  func rights() async throws {
    try await self.bash.succeed(
      """
      btrpc mkdir /r
      btrpc mkdir /r-team
      btrpc user add /r-team/ann --create-profile ann
      btrpc user add /r-bob --create-profile bob
      """)
    try await self.mounted(
      "/r", "",
      """
      ann() { btrpc --profile ann cat "$1" 2> /dev/null; }
      bob() { btrpc --profile bob cat "$1"; }
      for way in sed python backup removal link exchange; do
        echo 1 | btrpc put - /r/plan
        btrpc chown :/r-team /r/plan
        btrpc chmod 0640 /r/plan
        btrpc grant /r/plan /r-bob
        case $way in
        sed) sed -i s/1/2/ m/plan ;;
        python) python3 -c 'import os; f = open("m/t", "w"); f.write("2\\n"); f.close(); os.replace("m/t", "m/plan")' ;;
        backup) mv m/plan m/plan~; (umask 027; echo 2 > m/plan); rm m/plan~ ;;
        removal) echo 2 > two; chmod 640 two; cp --remove-destination two m/plan ;;
        link) (umask 027; echo 2 > m/t); ln -f m/t m/plan; rm m/t ;;
        exchange)
          (umask 027; echo 2 > m/t)
          python3 -c 'import ctypes
      libc = ctypes.CDLL(None, use_errno=True)
      assert libc.renameat2(-100, b"m/t", -100, b"m/plan", 2) == 0, ctypes.get_errno()'
          rm m/t
          ;;
        esac
        test "$(ann /r/plan)$(bob /r/plan)" = 22 || { echo "$way: $(btrpc ls -l /r)" >&2; exit 1; }
        btrpc --json stat /r/plan | grep --quiet '"group" : "/r-team"'
        btrpc rm /r/plan
      done

      (umask 027; echo x > m/mine; mkdir m/dir; echo x > m/dir/file)
      echo x > m/later
      chmod 640 m/later
      test "$(stat -c %a m/mine m/dir m/dir/file m/later | xargs)" = '640 750 640 640'
      test "$(stat -c %g m/mine)" = "$(id -g)"
      for file in mine dir/file later; do denied bob /r/$file; done
      denied btrpc --profile bob ls /r/dir

      # Groups of the domain can be told apart, and are copied.
      echo x | btrpc put - /r/team
      btrpc chown :/r-team /r/team
      btrpc chmod 0640 /r/team
      test "$(stat -c %g m/team)" != "$(id -g)"
      cp -p m/team m/copy
      test "$(ann /r/copy)" = x
      denied bob /r/copy
      """)
  }

  @Test("a mount in the foreground escapes control characters in its line")
  func oddName() async throws {
    try await self.bash.succeed(
      #"""
      mkdir m; btrpc mkdir $'/odd\e[1m\nname'
      XDG_STATE_HOME=$PWD/state btrpc mount --foreground $'/odd\e[1m\nname' m > line &
      until test -s line; do kill -0 $!; sleep 0.05; done
      kill $!; wait $!
      grep --fixed-strings '/odd\u{1b}[1m\nname is mounted at' line
      """#)
  }

  @Test("sparse files keep their holes when programs copy them there and back")
  func holes() async throws {
    try await self.bash.succeed("btrpc mkdir /sparse")
    try await self.mounted(
      "/sparse", "",
      """
      small() { test "$(du --block-size 1K "$1" | cut -f 1)" -lt 1000 || { du "$1" >&2; exit 1; }; }
      truncate --size 100M m/image
      printf boot | dd of=m/image conv=notrunc status=none
      printf data | dd of=m/image bs=1M seek=50 conv=notrunc status=none
      small m/image
      cp m/image copy
      cmp m/image copy
      small copy
      cp copy m/copy
      cmp m/copy copy
      small m/copy
      tar --sparse --create --file archive --directory m image
      small archive
      # What was written last has no time to be stored before.
      python3 -c 'import os
      file = os.open("m/image", os.O_RDWR)
      os.pwrite(file, b"new", 30 << 20)
      found = os.lseek(file, 10 << 20, os.SEEK_DATA)
      assert 30 << 20 >= found > 29 << 20, found'
      """)
  }

  @Test("one of two programs that would wait for each other is refused a lock")
  func deadlock() async throws {
    try await self.bash.succeed("btrpc mkdir /locks")
    try await self.mounted(
      "/locks", "",
      """
      touch m/f
      timeout 300 python3 -c 'import fcntl, multiprocessing, os
      both_have_one = multiprocessing.Barrier(2)
      own = 0 if os.fork() else 1
      file = os.open("m/f", os.O_RDWR)
      fcntl.lockf(file, fcntl.LOCK_EX, 1, own)
      both_have_one.wait()
      try:
          fcntl.lockf(file, fcntl.LOCK_EX, 1, 1 - own)
          print("locked", flush=True)
      except OSError as error:
          print(error.strerror, flush=True)
      os.close(file)
      if own == 0: os.wait()' > out
      test "$(sort out | xargs)" = 'Resource deadlock avoided locked'
      """)
  }

  @Test("a read-only mount changes nothing, and a mount that fails says why")
  func refusals() async throws {
    try await self.bash.succeed("btrpc mkdir /ro; echo x | btrpc put - /ro/f")
    try await self.mounted(
      "/ro", "--read-only",
      """
      test "$(cat m/f)" = x
      fails_with read-only touch m/g
      fails_with read-only rm m/f
      test -f m/f
      """)
    for (arguments, reason) in [
      ("/none m", "the file does not exist"), ("/ro/f m", "not a directory"), ("/ro n", "n: "),
    ] {
      let end = try await self.bash.run("btrpc mount \(arguments)")
      #expect(end.status == 1 && end.errors.contains(reason), "\(arguments): \(end)")
    }
  }

  @Test("put -r and get -r leave out their destination if a mounted folder puts it inside the source")
  func copyIntoItself() async throws {
    try await self.bash.succeed("btrpc mkdir -p /loop/a/b/c; echo x | btrpc put - /loop/a/f")
    try await self.mounted(
      "/loop", "",
      """
      (! timeout 20 btrpc put -r m/a /loop/a/b/c/up 2> errors)
      grep --quiet 'into itself' errors
      cmp m/a/f m/a/b/c/up/f
      (! timeout 20 btrpc get -r /loop/a m/a/b/c/down 2> errors)
      grep --quiet 'into itself' errors
      cmp m/a/f m/a/b/c/down/f
      """)
  }

  @Test("programs cannot remove, move or overwrite a user or a node", arguments: ["", "--defer", "--cache 5"])
  func credentials(options: String) async throws {
    try await self.mounted(
      "/", options,
      """
      user=user$$
      btrpc user add /$user --create-profile $user
      echo text > m/$user.txt
      fails_with 'not permitted' rm -f m/$user*
      test ! -e m/$user.txt
      fails_with 'not permitted' mv m/$user m/$user.moved
      fails_with 'not permitted' mv m/$user moved-out
      fails_with 'not permitted' cp /etc/passwd m/$user
      fails_with 'not permitted' rm -f m/node1
      btrpc --profile $user ls /
      grep -r "/$user is a user.*'btrpc user remove'" state
      grep -r "/node1 is a node.*'btrpc node remove'" state
      btrpc user remove /$user
      """)
  }

  @Test("a mount refuses to cover a node's directory, but covers other files")
  func coveredNode() async throws {
    try await self.bash.succeed(
      """
      mkdir -p home/deep m/full
      btnode init --root-key-to root-key.pem --dir home/deep/node --listen 127.0.0.1:0
      for folder in home home/deep/node; do fails_with "hide the node's directory" btrpc mount / $folder; done
      """)
    try await self.mounted("/", "", "test ! -e m/full")
  }

  @Test("put -r skips a mount of its own domain below the source, and says so")
  func mountInSource() async throws {
    try await self.bash.succeed("btrpc mkdir /films; echo x | btrpc put - /films/f; echo y > letter")
    try await self.mounted(
      "/films", "",
      """
      btrpc put -r --exclude state --exclude said . /saved 2> said
      grep './m: skipped' said
      test "$(btrpc ls /saved)" = letter
      btrpc put -r m /named
      test "$(btrpc ls /named)" = f
      """)
  }

  @Test("a mount with a cache time sees the commits of the mount that had a WAL database before", .needs("sqlite3"))
  func cachedDatabase() async throws {
    try await self.bash.succeed("btrpc mkdir /wal")
    _ = try await MountedFolder.with("/wal", profile: "\(Scene.current.directory)/node/profile", ["--cache", "600"]) {
      other in
      try await self.mounted(
        "/wal", "--cache 600",
        """
        sqlite3 m/sqlite_wal 'pragma journal_mode = wal; create table t(a)'
        # The second program opens the log, and waits. Then the first commits once more, and ends.
        sqlite3 m/sqlite_wal 'insert into t values(1)' '.shell touch ready; until test -e go; do sleep 0.1; done' \\
          'insert into t values(2)' & first=$!
        until test -e ready; do sleep 0.1; done
        sqlite3 \(other)/sqlite_wal 'insert into t values(4)' & second=$!
        until ls -l /proc/$second/fd | grep wal-wal; do kill -0 $second; sleep 0.02; done
        touch go; wait $first; wait $second
        btrpc get -r /wal copy
        test "$(sqlite3 copy/sqlite_wal 'select sum(a) from t')" = 7
        """)
    }
  }

  @Test("storing a deferred file keeps its ctime, which git compares")
  func deferredChangeTime() async throws {
    try await self.bash.succeed("btrpc mkdir /ctime")
    try await self.mounted(
      "/ctime", "--defer",
      """
      for name in a b c; do echo x > m/$name; done
      before=$(stat --format %z m/c)
      sync m
      test "$(stat --cached never --format %z m/c)" = "$before"
      btrpc chmod 400 /ctime/c
      test "$(stat --format %z m/c)" != "$before"
      """)
  }

  @Test("btrpc warns of folders that show the same files, and programs cannot replace a file by itself")
  func twoFolders() async throws {
    try await self.bash.succeed("btrpc mkdir /two; btrpc mkdir /two/photos; mkdir -p two")
    try await self.mounted(
      "/two", "",
      """
      trap 'for f in two m; do test ! -d $f/. || btrpc umount --force $f || true; done' EXIT
      btrpc --json mount /two/photos two > mounted 2> warning
      grep --quiet 'show the same files' warning
      grep --quiet '"path" : "/two/photos"' mounted
      head -c 3000000 /dev/urandom > x
      for name in a b c d; do cp x m/photos/$name; done
      (! cp m/photos/a two/)
      (! cp m/photos/a two/a)
      (! mv m/photos/b two/)
      (! mv --target-directory=two m/photos/b)
      (! install m/photos/c two/c)
      # Programs that were not told the file's name.
      (! cp -r m/photos/. two/)
      (! dd if=m/photos/a of=two/a)
      (! python3 -c 'import shutil; shutil.copyfile("m/photos/b", "two/b")')
      (! tee two/c < m/photos/c > /dev/null)
      for name in a b c d; do cmp x two/$name; done
      # The shell empties the file before the program reads it.
      cat m/photos/a > two/a
      test ! -s two/a
      rm two/a two/b
      for name in a b; do btrpc trash restore /two/photos/$name; cmp x two/$name; done
      # All else works as between two disks.
      cp m/photos/d two/copy
      mv two/copy m/moved
      cmp x m/moved
      rm two/d
      test ! -e m/photos/d
      btrpc trash keep /two 1d
      rm m/photos/c
      btrpc trash restore /two/photos/c
      cmp x two/c
      btrpc umount two
      """)
  }

  @Test("btrpc does what mount(8) asks its helpers for, also in another namespace")
  func helper() async throws {
    try await self.bash.succeed(
      """
      export XDG_STATE_HOME=$PWD/state
      btrpc mkdir /helper
      printf '#!/bin/sh\\necho run\\n' | btrpc put -m 0755 - /helper/program
      btrpc ln -s program /helper/link
      mkdir m
      ln -s "$(command -v btrpc)" mount.blocktree
      other=self
      trap 'for process in self $other; do
        nsenter --mount=/proc/$process/ns/mnt btrpc umount --force "$PWD/m" || true
      done' EXIT

      ./mount.blocktree /helper "$PWD/m" -o rw
      test "$(m/link)" = run
      btrpc umount m
      ./mount.blocktree /helper "$PWD/m" -o rw,noexec,nosymfollow
      test "$(sh m/program)" = run
      denied m/program
      fails_with 'symbolic links' cat m/link
      btrpc umount m

      unshare --mount sleep 600 &
      other=$!
      until grep --quiet sleep /proc/$other/comm; do sleep 0.05; done
      ./mount.blocktree /helper "$PWD/m" -o rw -N /proc/$other/ns/mnt
      ls m | diff /dev/null -
      test "$(nsenter --mount=/proc/$other/ns/mnt "$PWD/m/program")" = run
      """)
  }

  @Test("a mount in the foreground ends on request, and leaves an empty folder")
  func foreground() async throws {
    try await self.bash.succeed(
      """
      btrpc mkdir /fore
      mkdir -p m
      btrpc mount --foreground /fore m > out &
      until test -s out; do sleep 0.05; done
      echo x > m/f
      kill -INT $!
      wait $!
      ls m | diff /dev/null -
      test "$(btrpc cat /fore/f)" = x
      """)
  }
}
