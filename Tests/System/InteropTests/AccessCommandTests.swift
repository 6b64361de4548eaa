// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@Suite("btrpc access, share, and warnings", .timeLimit(.minutes(10)), .timed)
struct AccessCommandTests {
  @Test("the commands name all access that exists or remains, and hide closed directories")
  func reports() async throws {
    let node: NodeUnderTest = try await NodeUnderTest.initialized()
    let process = try await node.start()
    try await Shell(directory: node.scratch.path, profile: "\(node.directory)/profile").succeed(
      #"""
      run() { btrpc "$@" 2>&1 | tr -s ' ' | tee said; }
      has() { grep -qF -- "$1" said; }
      lacks() { ! grep -qE -- "$1" said; }
      btrpc cluster raise-format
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
      lacks 'anonymous|all people of'
      btrpc chmod 0664 /team/file && btrpc ln /team/file /outside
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

      btrpc mkdir -m 0700 /closed && btrpc mv /team /closed/team
      run --profile eve access /closed/team/file; has '/eve read access list'; has 'More people may have access'
      run --profile eve rpc blocktree.v1.FilesystemService/Stat '{"path": "/closed/team/file", "withAccess": true}'
      has isPartial; lacks '/bob|/owner'
      btrpc grant /closed /eve --key
      run share add /closed/team /ann; has '/eve can also read everything here, by the key of /closed'
      run share end /closed/team; has '/ann can still read and write /closed/team/file (ownership)'
      """#)
    try await process.stop()
  }
}
