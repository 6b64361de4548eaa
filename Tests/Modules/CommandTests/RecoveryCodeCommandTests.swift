// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@Suite("Commands and the recovery code", .timeLimit(.minutes(15)), .timed)
struct RecoveryCodeCommandTests {
  private func succeed(_ script: String) async throws {
    let scratch = try Scratch()
    try await Shell(directory: scratch.path, profile: "\(scratch.path)/me").succeed(
      #"""
      export HOME=$PWD; unset SUDO_USER SUDO_UID
      address=\#(NodeUnderTest.newHost()):7001
      ends() { status=0; "${@:2}" > said 2>&1 || status=$?; cat said; test $status = $1; }
      await() { until "$@"; do kill -0 $job; sleep 0.05; done; }
      start() { : > ready; btnode run --dir $1 > ready 2>> log & job=$!; await grep -q ^ready ready; }
      # Starts a command at a terminal, whose keyboard is descriptor 3.
      mkfifo keyboard; exec 3<> keyboard
      at_terminal() { : > screen; script -qec "$*" /dev/null <&3 >> screen & job=$!; }
      \#(script)
      """#)
    withExtendedLifetime(scratch) {}
  }

  @Test("Without a terminal, a new domain needs a file for its root key")
  func withoutTerminal() async throws {
    try await self.succeed(
      #"""
      for command in 'setup --new' init; do
        ends 64 btnode $command --dir node --listen $address < /dev/null
        grep -e 'with --root-key-to' said; test ! -e node -a ! -e .node.incomplete
      done
      """#)
  }

  @Test("The retyped code creates a domain, and restores it from a file or a prompt", .needs("script"))
  func atTerminal() async throws {
    try await self.succeed(
      #"""
      setup="btnode setup --new --no-start --dir node --listen $address > setup.log"
      at_terminal "$setup"; await grep -q 'Type the code' screen
      printf '\4' >&3; ends 1 wait $job; test ! -e node

      at_terminal "$setup"; await grep -q 'Type the code' screen
      code=$(grep -oE '([0-9A-Z]{5}-){7}[0-9A-Z]{5}' screen)
      echo wrong >&3; await grep -q 'not the same' screen; test ! -e node
      tr 'A-Z-' 'a-z ' <<< $code | tee note >&3; wait $job
      test ! -e node/root-key.pem; (! grep -r $code node me setup.log)

      start node
      echo kept | btrpc put - /file; btrpc backup create backups
      btrpc backup verify backups --root-key note > said; grep 'the root key fits' said
      test "$(btrpc backup get backups /file - --root-key - < note)" = kept
      ends 1 btrpc profile renew --root-key $code; grep 'in an argument' said; (! grep $code said)
      kill $job; wait $job; rm -r node me

      at_terminal btnode restore --dir new --from backups --listen $address
      await grep -q 'Recovery code' screen
      echo ${code%?} >&3; await grep -q 'lacks 1 of' screen
      echo $code >&3; wait $job; (! grep ${code%?} screen)
      start new
      test "$(btrpc cat /file)" = kept
      kill $job; wait $job
      """#)
  }
}
