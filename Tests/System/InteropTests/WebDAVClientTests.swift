// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@Suite("WebDAV clients", .needsMake, .timeLimit(.minutes(15)), .timed)
struct WebDAVClientTests {
  @Test("the requests of Finder, Explorer, Office and KeePass succeed, and the page honours their locks")
  func sequences() async throws {
    let (scratch, host) = (try Scratch(), NodeUnderTest.newHost())
    try await Shell(directory: scratch.path, profile: "\(scratch.path)/node/profile").succeed(
      """
      export BLOCKTREE_LOGINS=$PWD/logins
      eventually() { for _ in $(seq 1200); do if "$@"; then return; fi; sleep 0.05; done; return 1; }
      btnode init --root-key-to root-key.pem --dir node --listen \(host):7001 --public
      btnode run --dir node > ready &
      eventually grep -q ^ready ready
      for name in ann bob; do btrpc user add /$name --create-profile $name; done
      btrpc mkdir /team /open
      btrpc chmod 777 /open
      btrpc share add /team /ann /bob
      btrpc --json login add /ann /bob > added
      btrpc web --listen \(host):7003 --behind-proxy --url https://files.example > former &
      eventually test -s former
      python3 -B '\(Installed.clients)/python/dav_clients.py' \(host):7003 added before-restart
      kill -KILL $!
      wait $! || true
      btrpc web --listen \(host):7002 --behind-proxy --url https://files.example > served &
      eventually test -s served
      python3 -B '\(Installed.clients)/python/dav_clients.py' \(host):7002 added
      """)
  }
}
