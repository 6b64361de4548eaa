// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@Suite("Browsing a private domain", .needsMake, .needs("curl", "mounts"), .timeLimit(.minutes(15)), .timed)
struct BrowsingTests {
  @Test("a WebDAV client and a mount get from / to a deep share and to a private folder, and see nothing else")
  func fromRoot() async throws {
    let scratch = try Scratch()
    try await Shell(directory: scratch.path, profile: "\(scratch.path)/node/profile")
      .succeed(["host=\(NodeUnderTest.newHost())", Self.start, Self.webDAV, Self.mount].joined(separator: "\n"))
  }

  private static let start: String = #"""
    export BLOCKTREE_LOGINS=$PWD/logins XDG_STATE_HOME=$PWD/state
    eventually() { for _ in $(seq 1200); do if "$@"; then return; fi; sleep 0.05; done; return 1; }
    field() { sed -n "s/.*\"$1\" *: \"\(.*\)\".*/\1/p" | sed -n 1p; }
    btnode init --root-key-to root-key.pem --dir node --listen $host:7001
    btnode run --dir node > ready &
    eventually grep -q ^ready ready
    for folder in /people /a /a/b /a/b/album /a/hidden /hidden; do btrpc mkdir -m 0755 $folder; done
    for file in /a/b/album/photo /a/b/hidden /hidden/granted; do echo content | btrpc put - $file; done
    btrpc user add /people/ann --create-profile ann
    btrpc mkdir -m 0700 /people/ann-files; btrpc chown /people/ann /people/ann-files
    echo content | btrpc --profile ann put - /people/ann-files/note
    btrpc share add /a/b/album /people/ann
    btrpc grant /hidden/granted /people/ann
    btrpc mkdir -m 0700 /closed; btrpc mkdir /closed/album; btrpc share add /closed/album /people/ann
    echo content | btrpc put - /closed/album/photo
    """#

  private static let webDAV: String = #"""
    btrpc --json --profile none web --listen $host:0 > served 2> log &
    eventually test -s served; url=https://$(field listen < served)/dav
    password=$(btrpc --json login add /people/ann | field password)
    dav() { curl -sf --cacert logins/self-signed.pem -u "ann:$password" "${@:2}" $url$1; }
    for way in 'a/ b/ album/ photo' 'people/ ann-files/ note'; do
      place=/
      for name in $way; do
        dav $place -X PROPFIND -H 'Depth: 1' > listing
        test $(grep -c hidden listing) = 0
        place=$place$name; grep -qF "/dav$place<" listing
      done
      test "$(dav $place)" = content
    done
    """#

  private static let mount: String = #"""
    top=$PWD; mkdir m
    trap 'cd $top; btrpc umount --force m || true; kill $(jobs -p)' EXIT
    for options in '' '--cache 60'; do
      btrpc --profile ann mount $options / m
      for way in 'a b album photo' 'people ann-files note'; do
        cd $top/m
        for name in $way; do
          test -r .; test -x .
          ls -l > $top/listing; grep -q " $name$" $top/listing
          test $(grep -c hidden $top/listing) = 0
          if test -d $name; then cd $name; else test "$(cat $name)" = content; fi
        done
      done
      cd $top
      # The listing of / lacks this directory, which does not mean that it is absent.
      test "$(cat m/hidden/granted)" = content
      for name in hidden absent; do
        (! LC_ALL=C cat m/a/b/$name 2> error); grep -q 'No such file' error
      done
      test "$(cat m/closed/album/photo)" = content
      btrpc umount m
    done
    """#
}
