// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import EmbeddedClusters
import TestSupport
import Testing

@Suite("Copying a tree again", .timeLimit(.minutes(15)), .timed)
struct UpdateCopyTests {
  private static let functions = """
    umask 022
    state() { (cd $1; find . -printf '%p %y %m %n %T@ %l\\n' | sort); }
    same() { diff -r --no-dereference t out/t; diff <(state t) <(state out/t); }
    copied() { btrpc "$@" --update --json > json || echo failed; grep -o '"/t/[^"]*"' json | sort | xargs; }

    """
  private static let tree = """
    mkdir -p t/a/b t/closed out; echo 1 > t/a/f; echo 2 > t/a/b/g; seq 60000 > t/large; echo 3 > t/closed/h
    ln t/closed/h t/twin; ln -s a/f t/link; chmod 444 t/twin; chmod 555 t/closed
    btrpc put -r t /; btrpc get -r /t out

    """

  @Test("--update reads and writes only the files that differ")
  func update() async throws {
    try await EmbeddedCluster.with(settings: MetricsTests.Endpoint.settings) { cluster in
      let endpoint = try await MetricsTests.Endpoint(of: cluster)
      let scratch = try Scratch()
      let bash = Shell(directory: scratch.path, profile: cluster.profileDirectory)
      func count(_ method: String) async throws -> Int {
        let prefix = #"blocktree_calls_total{method="blocktree.v1.FilesystemService/\#(method)""#
        return try await endpoint.metrics().values.reduce(0) { $0 + ($1.key.hasPrefix(prefix) ? Int($1.value) : 0) }
      }
      try await bash.succeed(Self.functions + Self.tree)
      let expected = ["Stat": 3, "List": 8, "ReadSymbolicLink": 2, "Read": 1, "OpenSession": 0, "SetAttributes": 0]
      var before: [String: Int] = [:]
      for method in expected.keys { before[method] = try await count(method) }
      try await bash.succeed(
        Self.functions + #"test -z "$(copied put -r t /; copied get -r /t out)"; same; btrpc get /t/a/f single"#)
      for (method, added) in expected { #expect(try await count(method) - added == before[method], "\(method)") }

      try await bash.succeed(
        Self.functions + """
          echo 4 > t/a/b/g; touch -d 2001-01-01 t/a; chmod 600 t/large; ln t/twin t/third
          ln -s a/b link; touch -h -r t/link link; mv -T link t/link
          test "$(copied put -r t /)" = "/t/a/b/g /t/link /t/third"
          test "$(copied get -r /t out)" = "/t/a/b/g /t/link /t/third"; same
          chmod u+w t/closed; echo 5 > t/closed/new; chmod u-w t/closed; rm -f t/twin; echo 66 > t/twin
          test "$(copied put -r t /)" = "/t/closed/new /t/twin"
          btrpc stat /t/closed | grep 555
          test "$(copied get -r /t out)" = "/t/closed/new /t/twin"; same
          chmod u+w t/closed out/t/closed
          btrpc mkdir /v; btrpc cp -r /t /v; btrpc cp -r /t /v; btrpc ls -l /v/t | grep dr-xr-xr-x
          test -z "$(copied put t/large /t; copied get /t/large out/t)"
          btrpc put --update t/a/f /t/one; test -z "$(copied put t/a/f /t/one)"
          if btrpc get --update /t/large /t/large out/t; then exit 1; fi
          """)
      withExtendedLifetime(scratch) {}
    }
  }

  @Test("an absolute symbolic link is marked only if it cannot mean the domain, and comes back unchanged")
  func absoluteLinks() async throws {
    try await EmbeddedCluster.with { cluster in
      let scratch = try Scratch()
      try await Shell(directory: scratch.path, profile: cluster.profileDirectory).succeed(
        Self.functions + """
          mkdir -p t out top/new; btrpc mkdir /here
          ln -s /usr/bin/env t/machine; ln -s /here/f t/domain; ln -s /t/domain t/own; ln -s / t/root
          ln -s usr/bin t/relative; ln -s bt:///x t/foreign; ln -s /new/f top/link
          btrpc put -r t /; btrpc put -r top/. /
          for link in 'machine -> file:///usr/bin/env' 'domain -> /here/f' 'own -> /t/domain' 'root -> /' \\
            'relative -> usr/bin' 'foreign -> bt:///x'; do btrpc ls -l /t | grep " $link$"; done
          btrpc ls -l / | grep 'link -> /new/f$'
          btrpc get -r /t out; same
          test -z "$(copied put -r t /; copied get -r /t out)"

          # A link that an earlier release has stored stays as it is.
          btrpc rm /t/machine; btrpc ln -s /usr/bin/env /t/machine; btrpc put -r t /
          btrpc ls -l /t | grep 'machine -> /usr/bin/env$'
          test -z "$(copied put -r t /; copied get -r /t out)"
          """)
      withExtendedLifetime(scratch) {}
    }
  }

  @Test("--update spreads neither modes nor old content through hard links")
  func hardLinks() async throws {
    try await EmbeddedCluster.with { cluster in
      let scratch = try Scratch()
      try await Shell(directory: scratch.path, profile: cluster.profileDirectory).succeed(
        Self.functions + """
          both() { test "$(copied put -r t /)" = "$1"; test "$(copied get -r /t out)" = "$1"; same; }
          mkdir t out; echo B > t/b; echo C > t/c; touch -r t/b t/c; both "/t/b /t/c"
          ln -f t/c t/b; both "/t/b /t/c"
          ln t/b t/a; both /t/a; both ""
          for option in -r -p --update; do btrpc get $option /t/a /t/b out/t; same; done
          mkdir linked; ln -s ../out linked/t; (btrpc get -r /t linked 2>&1 || true) | grep "symbolic link"
          mkdir split; echo x > split/a; ln split/a split/other; echo D | btrpc put - /other
          btrpc get /t/a /other split; test "$(cat split/* | xargs)" = "C D"
          rm t/c out/t/c; btrpc mv /t/c /snapshot; ln out/t/a snapshot; ln t/a t/d; chmod 600 t/a
          both "/t/a /t/b /t/d"; both ""
          btrpc ls -l /snapshot | grep rw-r--r--; test $(stat -c %a snapshot) = 644
          """)
      withExtendedLifetime(scratch) {}
    }
  }

  @Test("--update separates the names of a hard link that was split")
  func splitLinks() async throws {
    try await EmbeddedCluster.with { cluster in
      let scratch = try Scratch()
      try await Shell(directory: scratch.path, profile: cluster.profileDirectory).succeed(
        Self.functions + """
          both() { test "$(copied put -r t /)" = "$1"; test "$(copied get -r /t out | wc -w)" = $2; same; }
          split() { cp -p $1 new; mv new $1; }
          mkdir t out; echo A > t/a; for name in b c d; do ln t/a t/$name; done; both "/t/a /t/b /t/c /t/d" 4
          split t/c; ln -f t/c t/d; both "/t/c /t/d" 2; both "" 0
          split t/a; both /t/b 1; both "" 0
          """)
      withExtendedLifetime(scratch) {}
    }
  }

  @Test("--update repeats the failed copy of a read-only file with hard links")
  func failedCopy() async throws {
    try await EmbeddedCluster.with { cluster in
      let scratch = try Scratch()
      try await Shell(directory: scratch.path, profile: cluster.profileDirectory).succeed(
        """
        echo old > a; ln a b; touch -d 2001-01-01 a; chmod 444 a; btrpc mkdir /t; btrpc put -r a b /t
        chmod 644 a; echo new > a; chmod 444 a; btrpc chmod 555 /t
        if btrpc put -r --update a b /t 2> said; then exit 1; fi
        if grep 'separate files' said; then exit 1; fi
        btrpc chmod 755 /t; btrpc put -r --update a b /t
        test "$(btrpc cat /t/a /t/b | xargs)" = "new new"
        """)
      withExtendedLifetime(scratch) {}
    }
  }

  @Test("Without --update, an unchanged tree adds nothing to the trash")
  func noVersions() async throws {
    try await EmbeddedCluster.with { cluster in
      let scratch = try Scratch()
      try await Shell(directory: scratch.path, profile: cluster.profileDirectory).succeed(
        Self.functions + Self.tree + """
          btrpc trash keep /t 1d; btrpc put -r t /; chmod u+w t/closed out/t/closed
          btrpc trash list /t 2>&1 | grep 'no removed files'
          """)
      withExtendedLifetime(scratch) {}
    }
  }
}
