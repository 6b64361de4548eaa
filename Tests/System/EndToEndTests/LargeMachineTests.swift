// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import TestSupport
import Testing

@Suite("The programs on a large machine", .needs("gcc"), .timeLimit(.minutes(15)), .timed)
struct LargeMachineTests {
  @Test("384 processors do not increase the threads or descriptors beyond a limit")
  func threads() async throws {
    let scratch = try Scratch()
    defer { withExtendedLifetime(scratch) {} }
    try await DaemonCluster.with(1) { cluster in
      let output = try await Shell(directory: scratch.path, profile: cluster.profileDirectory).succeed(
        """
        gcc -shared -fPIC -o many.so '\(Installed.path("Tests/System/EndToEndTests/c/many-processors.c"))'
        head -c 3000000 /dev/urandom > data
        export ASAN_OPTIONS=${ASAN_OPTIONS-}:verify_asan_link_order=0
        ulimit -n 256
        LD_PRELOAD=./many.so btrpc put data /data
        mkfifo pipe
        LD_PRELOAD=./many.so btrpc get /data pipe &
        # The pipe is too small for the file, so btrpc is still running after the first byte.
        exec 3< pipe
        head -c 1 <&3 > copy
        ls /proc/$!/task | wc -l
        cat <&3 >> copy
        wait $!
        cmp data copy
        """)
      let count = try #require(Int(output.dropLast()))
      // Fewer threads would mean that the program has not seen the imitated processors.
      #expect((16...64).contains(count))
    }
  }

  @Test("A node starts four event loops, fewer within a container's limit, and more if `threads` says so")
  func eventLoops() async throws {
    let scratch = try Scratch()
    defer { withExtendedLifetime(scratch) {} }
    let output = try await Shell(directory: scratch.path, profile: "\(scratch.path)/node/profile").succeed(
      """
      gcc -shared -fPIC -o many.so '\(Installed.path("Tests/System/EndToEndTests/c/many-processors.c"))'
      export ASAN_OPTIONS=${ASAN_OPTIONS-}:verify_asan_link_order=0
      unset BLOCKTREE_THREADS
      btnode init --root-key-to root-key.pem --trash-days 0 --dir node --listen \(NodeUnderTest.newHost()):0 > /dev/null
      count_loops() {
        : > ready
        env LD_PRELOAD=./many.so "$@" btnode run --dir node > ready &
        until [ -s ready ]; do kill -0 $!; sleep 0.05; done
        cat /proc/$!/task/*/comm | grep -c NIO-ELT
        kill $!
        wait $!
      }
      echo '400000 100000' > four
      echo '50000 100000' > half
      count_loops
      count_loops CPU_MAX=four
      count_loops CPU_MAX=half
      count_loops CPU_MAX=half BLOCKTREE_THREADS=6
      """)
    #expect(output == "4\n2\n1\n6\n")
  }
}
