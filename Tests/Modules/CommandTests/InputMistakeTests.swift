// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@Suite("Commands with mailed, edited or mistaken input", .timeLimit(.minutes(10)), .timed)
struct InputMistakeTests {
  private func succeed(_ script: String) async throws {
    let scratch = try Scratch()
    try await Shell(directory: scratch.path, profile: "\(scratch.path)/node/profile").succeed(
      """
      export HOME=$PWD BLOCKTREE_LOGINS=$PWD/logins
      start() {
        btnode init --root-key-to root-key.pem --dir node --listen \(NodeUnderTest.newHost()):7001 > /dev/null
        : > ready; btnode run --dir node > ready 2> log & node=$!
        until grep -q ^ready ready; do kill -0 $node; sleep 0.05; done
      }
      \(script)
      """)
    withExtendedLifetime(scratch) {}
  }

  @Test("Files from mail work, and errors name the cause in damaged or edited files")
  func files() async throws {
    try await self.succeed(
      #"""
      start
      mailed() { sed 's/^/> /; s/--/—/g; s/ /\xc2\xa0/g' | tr '\n' ' '; }
      { printf 'Gr\xfc\xdfe\n'; btrpc profile request eve | mailed; } > request
      btrpc user add /eve --request request > join
      fails_with 'is a join package, not a request' btrpc user add /bob --request join
      fails_with 'lacks the line -----END' btrpc profile join eve --credential <(sed '$d' join)
      btrpc profile join eve --credential <(mailed < join)
      btrpc --profile eve stat /eve
      btrpc profile renew --root-key <(mailed < root-key.pem)
      fails_with 'private key is damaged' btrpc profile renew --root-key <(sed 3d root-key.pem)

      sed -i '1s/{/{"path": "\/bob",/' eve/profile.json
      fails_with '"path" is given twice' btrpc --profile eve stat /
      (umask 077; echo '{"plans": [], "plans": []}' > node/profile/backups.json)
      fails_with '"plans" is given twice' btrpc backup run
      kill $node; wait $node
      sed -i '1s/{/{"listen": "127.0.0.1:1",/' node/node.json
      fails_with '"listen" is given twice' btnode run --dir node
      """#)
  }

  @Test("Commands for the trash, quotas and logins say what is wrong")
  func commands() async throws {
    try await self.succeed(
      """
      start
      btrpc mkdir /docs /old; for text in one two; do echo $text | btrpc put - /docs/a; done
      fails_with 'only previous versions' btrpc trash restore /docs --since 1h
      fails_with 'in that time' btrpc trash restore /old --since 1h
      btrpc rm -r /old
      btrpc trash list /old | grep -E ' - +[0-9a-z]+ +/old/$'

      btrpc login add /carol --create
      for size in 1G off; do fails_with 'add --owner' btrpc quota set /carol $size; done
      fails_with 'only in case' btrpc login add /Carol --create
      fails_with 'does not exist' btrpc stat /Carol
      """)
  }

  @Test("An invitation that replaces a storage-only node gives it no keys", arguments: ["/disk", "/vault/disk"])
  func replacedNode(path: String) async throws {
    try await self.succeed(
      """
      start
      btrpc mkdir /vault
      btnode request --dir lost --listen \(NodeUnderTest.newHost()):7001 > request
      btrpc node add \(path) --services sector --request request > /dev/null
      btrpc node invite \(path) --replace | btnode setup --code - --dir new --no-start \
        --listen \(NodeUnderTest.newHost()):7001 > joined
      grep -F -- 'node add \(path) --services sector --request' joined
      """)
  }

  @Test("The list of calls can be limited to a service")
  func callsOfService() async throws {
    try await self.succeed(
      """
      btrpc rpc --list | grep '^blocktree.v1.RelayService/' > expected
      btrpc rpc --list RelayService | diff expected -
      fails_with 'did you mean blocktree.v1.RelayService' btrpc rpc --list RelayServic
      """)
  }

  @Test("The programs see their arguments if a preloaded library changes the environment", .needs("gcc"))
  func preloadedLibrary() async throws {
    try await self.succeed(
      """
      echo '__attribute__((constructor)) static void note(void) { setenv("NOTE", "1", 1); }' |
        gcc -shared -fPIC -include stdlib.h -o note.so -x c -
      export ASAN_OPTIONS=${ASAN_OPTIONS-}:verify_asan_link_order=0
      fails_with '"message".*absent' env LD_PRELOAD=./note.so btrpc --json --profile absent ls /
      fails_with absent env LD_PRELOAD=./note.so btnode run --dir absent
      """)
  }
}
