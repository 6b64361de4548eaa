// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@Suite("btrpc access, share, and warnings", .needsMake, .timeLimit(.minutes(10)), .timed)
struct AccessCommandTests {
  @Test("the commands name all access that exists or remains, and hide closed directories")
  func reports() async throws {
    let node: NodeUnderTest = try await NodeUnderTest.initialized()
    let process = try await node.start()
    try await Shell(directory: node.scratch.path, profile: "\(node.directory)/profile").succeed(
      #"""
      run() { btrpc "$@" 2>&1 | tr -s ' ' | tee said; }
      has() { grep -qF -- "$1" said; }
      lacks() (! grep -qE -- "$1" said)
      for person in ann bob eve; do btrpc user add /$person --create-profile $person; done
      btrpc mkdir -m 0700 /team

      run grant /team /anne; has '/anne does not exist'
      run grant /team /bob --group; has '/bob is not a group'
      run grant /team /ann --permission rw; has 'grant rwx'
      run grant /team /ann --permission rwx; lacks .
      echo text | btrpc --profile ann put - /team/file
      run revoke /team /Ann; has 'nothing was revoked, as /Ann does not exist'
      run revoke /team /ann; has '/ann can still read and write /team/file (ownership)'
      run access /team/file; has '/ann read and write ownership'; has '/owner read mode, key of /'
      lacks 'anonymous|all users of'
      btrpc chmod 0664 /team/file
      btrpc ln /team/file /outside
      run access /team/file; has 'anonymous callers read another name'
      btrpc rm /outside

      btrpc grant /team/file /eve
      run share add /team /ann /bob; has '/eve can also read /team/file (access list)'
      run share add /team /bob --read-only; has 'shared by /owner with /ann, /bob (read-only)'
      run --profile bob share list; has '/bob read share /team'; has '/eve read /team/file access list'
      run chmod 0600 /team/file; has 'modes do not change access'
      run revoke /team /ann; has '/ann can still read and write it (share /team)'
      run share remove /team /ann; lacks still
      run access /team/file; lacks /ann

      btrpc mkdir -m 0700 /closed
      btrpc mv /team /closed/team
      run --profile eve access /closed/team/file; has '/eve read access list'; has 'More users may have access'
      run --profile eve rpc blocktree.v1.FilesystemService/Stat '{"path": "/closed/team/file", "withAccess": true}'
      has isPartial; has sharePermission; lacks '/bob|/owner'
      btrpc grant /closed /eve --key
      run share add /closed/team /ann; has '/eve can also read everything here, by the key of /closed'
      btrpc mkdir /closed/team/tax
      run share add /closed/team/tax /eve; has 'add /closed/team/tax /ann'; has 'add /closed/team/tax /bob --read-only'
      run share add /closed/team/tax /ann --manager; has 'shared by /ann with /eve, /owner'
      run share end /closed/team; has 'an automatic share for /owner alone'; lacks '/ann can still .*/file'

      btrpc user add /ann --device pc --create-profile pc; btrpc ln -s /ann /anna
      for name in /ann@pc /anna; do run quota set --owner $name 1M || true; has 'name the user'; done
      btrpc quota set --owner /ann 1M
      for name in /anne /ann@pc; do run chown $name /closed; has 'is not a user'; done
      run chown /ann /closed; lacks .
      btrpc user remove /ann; btrpc quota set --owner /ann 2M
      """#)
    try await process.stop()
  }

  @Test("access claims no more than people can do, and a member needs nothing above the share")
  func belowClosedDirectory() async throws {
    let node = try await NodeUnderTest.initialized()
    let process = try await node.start()
    try await Shell(directory: node.scratch.path, profile: "\(node.directory)/profile").succeed(
      #"""
      run() { btrpc "$@" 2>&1 | tr -s ' ' | tee said; }
      has() { grep -qF -- "$1" said; }
      lacks() (! grep -qE -- "$1" said)
      for person in ann bob eve; do btrpc user add /$person --create-profile $person; done
      btrpc user add /ann --device laptop --create-profile laptop
      s=/closed/hidden/share
      btrpc mkdir -p -m 0700 $s /closed/own
      btrpc trash keep /closed/hidden 3d
      btrpc chown /ann /closed/own
      run access /closed/own; has '/ann read ownership'
      run grant /closed/own /bob --permission rwx; has 'a directory above is closed'
      btrpc share add $s /ann /bob /eve
      btrpc user remove /eve
      run --profile bob access $s; has '/eve (removed) read and write'; has '/ann read and write'

      mkdir local
      for round in 1 2; do echo $round > local/file; btrpc --profile ann put -r local/. $s; done
      run --profile bob trash list; has $s/file
      run access "$(btrpc --json trash list $s | grep '"place"' | cut --delimiter='"' --fields=4)"
      has '/bob read share'; lacks write
      run --profile bob rpc blocktree.v1.FilesystemService/Stat '{"path": "'$s'", "withAccess": true}'; has 259200

      btrpc grant $s/file /ann@laptop --key
      btrpc share remove $s /ann
      denied btrpc --profile laptop cat $s/file
      run access $s/file; lacks /ann
      run access $s; lacks /ann
      btrpc mkdir /open
      btrpc trash keep /open 1d
      btrpc --profile bob put - $s/linked < local/file
      btrpc ln $s/linked /open/name
      run chmod 0666 $s/linked; has 'the mode counts'
      run access $s/linked; has 'another name'
      btrpc rm /open/name
      run access $s/linked; lacks 'another name'

      btrpc --profile bob watch $s --once --settle 0 -- sh -c 'echo $BLOCKTREE_PATH >> changed' &
      for name in first second; do
        until grep -qs $name changed; do kill -0 $!; echo x | btrpc put - $s/$name; sleep 0.1; done
      done
      kill $!
      (! grep btrpc-watch changed)
      """#)
    try await process.stop()
  }
}
