// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@Suite("What containers and their scripts need from the programs", .timeLimit(.minutes(15)), .timed)
struct ContainerTests {
  private let scratch: Scratch
  private let host = NodeUnderTest.newHost()

  init() throws { self.scratch = try Scratch() }

  /// Runs a script that begins with a running node in the directory `first`.
  private func succeed(_ script: String) async throws {
    try await Shell(directory: self.scratch.path, profile: "\(self.scratch.path)/profile").succeed(
      """
      export HOME=$PWD XDG_DATA_HOME=$PWD/data; unset SUDO_USER
      host=\(self.host)
      await() { until "${@:2}"; do kill -0 $1; sleep 0.05; done; }
      ends() { status=0; "${@:2}" > said 2>&1 || status=$?; cat said; test $status = $1; }
      # The kernel can continue a stopped process that shares its group with others.
      start() { rm -f $1.out; setsid btnode run --dir "$@" > $1.out 2>> log & node=$!; }
      ready() { await $node grep -qs ^ready $1.out; }
      says() { btnode health --dir $1 | grep "^healthy: $2"; }
      stop() { kill $1; wait $1; }
      invite() { rm -f code; btrpc node invite "$@" > code & inviter=$!; await $inviter test -s code; }
      btnode setup --new --no-start --dir first --listen $host:7001 --root-key-to root-key.pem
      start first; ready first; first=$node
      \(script)
      """)
    withExtendedLifetime(self.scratch) {}
  }

  @Test("As process 1, commands end on signals, and an invitation ends with them", .needs("user-namespaces"))
  func signals() async throws {
    try await self.succeed(
      """
      mkfifo input; exec 3<> input
      alone() {
        rm -f out
        env --default-signal unshare --map-root-user --pid --fork --kill-child \\
          sh -c 'read -r pid rest < /proc/self/stat; echo $pid > pid; exec "$@"' sh "$@" <&3 > out 2>&1 &
        job=$!
      }
      ends_by() { kill -$1 $(cat pid); ends $((128 + $(kill -l $1))) wait $job; }
      for signal in INT TERM HUP QUIT; do
        alone btnode setup --code - --dir first; await $job test -s out; ends_by $signal
      done
      alone btrpc node invite /node2; await $job grep -qs @$host out; ends_by TERM
      # Unlike 'btnode setup', this does not use up a node's code.
      await $first fails_with 'code is not valid' btrpc --profile new setup --code $(grep @$host out)
      # The pipe is too small for the input, so put has begun to read it.
      alone btrpc put - /file; head -c 200000 /dev/zero >&3; ends_by INT
      """)
  }

  @Test("The health check passes only while the node of its own directory answers")
  func health() async throws {
    try await self.succeed(
      """
      sick() { ends 1 btnode health --dir $1; grep "$2" said; test $(wc -l < said) = 1; }
      await $first says first "serving /node1 at $host:7001$"
      sick missing "not a node's directory"
      kill -STOP $first
      while grep -qv ') T ' /proc/$first/task/*/stat; do sleep 0.05; done
      sick first 'has not answered within'
      kill -CONT $first
      await $first says first serving
      stop $first
      sick first 'not running'
      # The copy has the same keys and the same address.
      cp -a first copy; start copy; ready copy
      sick first 'not running'
      stop $node
      start first --listen $host:7002
      await $node says first "serving /node1 at $host:7002$"
      """)
  }

  @Test("A node that waits for other nodes is healthy, even before it listens")
  func waiting() async throws {
    try await self.succeed(
      """
      btrpc mkdir /site
      join() {
        invite $2 --services $3; btnode setup --code $(head -1 code) --dir $1 --listen $host:0; wait $inviter
      }
      join disk /disk sector; join gateway /gateway filesystem; join site /site/node sector,filesystem
      stop $first
      for name in disk gateway site; do start $name; await $node says $name '.*waiting'; stop $node; done
      """)
  }

  @Test("A repeated setup names the node that it finds, and fails")
  func repeatedSetup() async throws {
    try await self.succeed(
      """
      for command in 'setup --new' init; do
        ends 1 btnode $command --dir first --listen $host:7001
        grep '^btnode: first already has the node /node1 of the domain .*: btnode run --dir first$' said
      done
      invite /node2; code=$(head -1 code)
      btnode setup --code $code --dir second --listen $host:0; wait $inviter
      await $first fails_with "only needs to run: btnode run --dir second" btnode setup --code $code --dir second
      stop $first
      ends 1 btnode setup --code $code --dir second
      grep 'second already has the node /node2 ' said; grep 'cannot reach' said
      """)
  }
}
