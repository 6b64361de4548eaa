// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import TestSupport
import Testing

@Suite("The requests that clients send to a node", .timeLimit(.minutes(15)), .timed)
struct RequestCountTests {
  /// Waits until the node has counted exactly these calls of the filesystem service, by method.
  private func expectCalls(
    _ expected: [String: Int], ignoresOthers: Bool = false, at endpoint: MetricsTests.Endpoint
  ) async throws {
    let prefix = #"blocktree_calls_total{method="blocktree.v1.FilesystemService/"#
    var counts: [String: Int] = [:]
    // A call may be counted shortly after its answer arrives.
    try await eventually {
      counts = [:]
      for (name, value) in try await endpoint.metrics().values where name.hasPrefix(prefix) {
        counts[String(name.dropFirst(prefix.count).prefix { $0 != "\"" }), default: 0] += Int(value)
      }
      return expected.allSatisfy { counts[$0.key, default: 0] >= $0.value }
    }
    #expect(counts.filter { !ignoresOthers || expected[$0.key] != nil } == expected.filter { $0.value > 0 })
  }

  /// Runs a script beside `btrpc web`. `page` and `dav` run curl for a path, which is their first argument.
  private func served(_ script: String, by cluster: EmbeddedCluster) async throws {
    let scratch = try Scratch()
    try await Shell(directory: scratch.path, profile: cluster.profileDirectory).succeed(
      #"""
      btrpc web --no-browser --password-file password > log 2>&1 &
      until grep --quiet /dav/ log; do kill -0 $!; sleep 0.05; done
      first=$(grep --only-matching 'http://[0-9.:]*/?token=[a-z0-9]*' log)
      origin=${first%/*}
      page() { curl --silent --show-error --fail-with-body -b jar -c jar -H "Origin: $origin" "$origin$1" "${@:2}"; }
      dav() { page "/dav$1" --user "blocktree:$(cat password)" "${@:2}"; }
      page "/${first##*/}" > /dev/null
      \#(script)
      """#)
    withExtendedLifetime(scratch) {}
  }

  @Test("The page writes a small upload with one message, under its conditions", .needs("curl"))
  func smallUploads() async throws {
    try await EmbeddedCluster.with(settings: MetricsTests.Endpoint.settings, hasDefaults: true) { cluster in
      try await self.served(
        #"""
        put() { page "/upload/f?id=$1&size=${#1}&offset=0" --request PUT --data "$1" "${@:2}"; }
        put one --header 'X-OC-Mtime: 1000' | grep '"isStored":true'
        btrpc --json stat /f | grep 1970-01-01T00:16:40
        fails_with 412 put other --header 'If-None-Match: *'
        tag=$(page /raw/f --head | tr -d '\r' | sed -n 's/^etag: //Ip')
        put two --header "If-Match: $tag"
        fails_with 412 put three --header "If-Match: $tag"
        test "$(btrpc cat /f)" = two
        btrpc versions /f | grep 1970
        page '/upload/empty?id=1&size=0&offset=0' --request PUT --data ''
        btrpc cat /empty | diff /dev/null -
        """#, by: cluster)
      try await self.expectCalls(
        ["Write": 3, "Upload": 0, "StatFilesystem": 0], ignoresOthers: true, at: MetricsTests.Endpoint(of: cluster))
    }
  }

  @Test("PROPFIND and cp -r read the extended attributes only of files that have some", .needs("curl"))
  func extendedAttributes() async throws {
    try await EmbeddedCluster.with(settings: MetricsTests.Endpoint.settings, hasDefaults: true) { cluster in
      try await self.served(
        #"""
        mkdir -p t/sub; touch t/{1..20}; btrpc put -r t /
        # The list of former versions is stored beside the attributes.
        for text in one two; do echo $text | btrpc put - /t/1; done
        dav /t/2 --request PROPPATCH --data \
          '<propertyupdate xmlns="DAV:"><set><prop><hue xmlns="x">teal</hue></prop></set></propertyupdate>'
        btrpc cp -r /t /copy
        dav /copy/ --request PROPFIND --header 'Depth: 1' > listing
        test $(grep --only-matching '<D:href>' listing | wc -l) = 22
        test $(grep --only-matching teal listing | wc -l) = 1
        """#, by: cluster)
      // One each for PROPPATCH, cp and PROPFIND.
      try await self.expectCalls(
        ["ReadExtendedAttributes": 3], ignoresOthers: true, at: MetricsTests.Endpoint(of: cluster))
    }
  }

  @Test("btrpc put sends a small file without examining the destination")
  func smallPut() async throws {
    try await EmbeddedCluster.with(settings: MetricsTests.Endpoint.settings) { cluster in
      let endpoint = try await MetricsTests.Endpoint(of: cluster)
      let scratch = try Scratch()
      let bash = Shell(directory: scratch.path, profile: cluster.profileDirectory)
      try await bash.succeed("echo plan > plan; chmod 644 plan; btrpc put plan /plan")
      try await self.expectCalls(["OpenSession": 1, "Write": 1], at: endpoint)
      try await bash.succeed("btrpc mkdir /a; btrpc put plan /a/")
      try await self.expectCalls(["OpenSession": 3, "MakeDirectory": 1, "Write": 2], at: endpoint)
      // Without a final slash, the first write finds the directory.
      try await bash.succeed("btrpc mkdir /b; btrpc put plan /b")
      try await self.expectCalls(["OpenSession": 5, "MakeDirectory": 2, "Write": 4], at: endpoint)
      try await bash.succeed(
        """
        for path in /plan /a/plan /b/plan; do btrpc cat $path | cmp - plan; done
        btrpc put --json plan / > json
        grep --quiet '"/plan"' json
        (! btrpc put plan /plan/ 2> error)
        grep --quiet '/plan: this is not a directory' error
        (! btrpc put plan /missing/plan 2> error)
        grep --quiet '/missing/plan: its parent directory does not exist' error
        """)
      withExtendedLifetime(scratch) {}
    }
  }
}
