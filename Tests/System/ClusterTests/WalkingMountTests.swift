// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import NIOCore
import TestSupport
import Testing

@Suite(
  "A program that walks a tree in a distant mount", .needsMake, .timeLimit(.minutes(15)), .timed,
  .needs("mounts"))
struct WalkingMountTests {
  private static let deepPath = (1...30).map { "\($0)" }.joined(separator: "/")

  private static let preparation = """
    mkdir -p data/\(Self.deepPath) data/tree/d{0..19}/sub data/flat
    for file in data/tree/d{0..19}/{.,sub}/f{0..3} data/flat/f{0..9} data/note; do echo "old $file" > $file; done
    seq 400000 > data/large
    btrpc put -r data /
    sleep 1  # The leader does not guess directories that have just changed.
    """

  /// After two files, the mount has read the others ahead.
  private static let changesOfGuessedFiles = """
    cat $m/flat/f0 $m/flat/f1 $m/flat/f2
    echo "new data/flat/f5" | btrpc put - /data/flat/f5
    btrpc mv /data/flat/f6 /data/flat/f7
    test "$(cat $m/flat/f5)" = "new data/flat/f5"
    test "$(cat $m/flat/f7)" = "old data/flat/f6"
    test ! -e $m/flat/f6
    """

  private static let changesDuringWalks = """
    until [ -e done ]; do grep -r old $m/tree &> /dev/null || true; done 2> /dev/null &
    for directory in data/tree/d{3,11/sub,17}; do
      echo changed | tee $directory/f0 | btrpc put - /$directory/f0
      echo added | tee $directory/new | btrpc put - /$directory/new
      rm $directory/f1; btrpc rm /$directory/f1
      diff -r data/tree $m/tree
    done
    touch done; wait $!
    """

  @Test("it waits for few calls, a writer elsewhere completes its changes meanwhile, and it sees them at once")
  func walking() async throws {
    let (node, scratch) = (try NodeUnderTest(), try Scratch())
    let (host, port, profile) = (NodeUnderTest.newHost(), 7777, "\(node.directory)/profile")
    let way = try await SlowWay(to: (host, port), rate: .max, delay: .milliseconds(30))
    try await NodeUnderTest.makePublicDomain(
      ["--dir", node.directory, "--listen", "\(host):\(port)", "--advertise", way.address])
    let process = try await node.start()
    let shell = Shell(directory: scratch.path, profile: profile)
    try await shell.succeed(Self.preparation)
    try await MountedFolder.with("/data", profile: profile) { folder in
      @discardableResult
      func rounds(_ script: String) async throws -> Int {
        let before = way.roundCount
        try await shell.succeed("m=\(folder)\n\(script)")
        return way.roundCount - before
      }
      try await eventually("the mount has leases") { try await rounds("stat $m/note") == 0 }
      // One call for each name would be 30, 41 and 160. The limits leave room for the renewals of the leases.
      #expect(try await rounds("stat $m/\(Self.deepPath)") <= 10)
      #expect(try await rounds("test $(find $m/tree | wc -l) = 201") <= 15)
      #expect(try await rounds("diff -r data/tree $m/tree") <= 50)
      try await rounds("cmp data/large $m/large")
      try await rounds(Self.changesOfGuessedFiles)
      try await rounds(Self.changesDuringWalks)
    }
    #expect(process.isRunning)
    withExtendedLifetime(scratch) {}
  }
}
