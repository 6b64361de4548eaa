// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import EmbeddedClusters
import TestSupport
import Testing

@Suite("Tree copies into a quota", .timeLimit(.minutes(5)))
struct PlannedCopyTests {
  /// `/q` keeps its trash, and `/t` has 600 KiB like the local `t`. `refused` expects that a copy does not begin.
  private static let preparation: String = """
    btrpc mkdir /q; btrpc trash keep /q 1d
    mkdir -p t/sub; head -c 102400 /dev/urandom > part; cat part part part part part > large
    for name in 1 2 3 sub/4 sub/5 sub/6; do cp part t/$name; done
    btrpc put -r t /
    refused() { fails_with 'nothing was copied.*the limit of' btrpc "$@"; }
    """

  private func run(_ script: String, site services: [String] = []) async throws {
    try await EmbeddedCluster.with { cluster in
      let scratch: Scratch = try Scratch()
      defer { withExtendedLifetime(scratch) {} }
      let shell: Shell = Shell(directory: scratch.path, profile: cluster.profileDirectory)
      if !services.isEmpty {
        try await shell.succeed("btrpc mkdir /site")
        try await cluster.add(to: "/site", services: services)
      }
      try await shell.succeed(Self.preparation + "\n" + script)
    }
  }

  @Test("A copy that cannot fit beside the present files spares the trash, and one that can displaces it")
  func total() async throws {
    try await self.run(
      """
      btrpc mkdir /q/other /q/in; btrpc put large /q/other/live; btrpc put large /q/old; btrpc rm /q/old
      btrpc quota set /q 1M; btrpc mv /q /r
      refused cp -r /t /r/in; refused put -r t /r/in; refused cp -r /t/. /r; refused put -r t/* /r/in
      refused put t/? t/sub/? /r/in; refused cp /t/{1,2,3} /t/sub/{4,5,6} /r/in
      btrpc ls /r/in | diff /dev/null -; btrpc trash list /r | grep /r/old
      btrpc rm /r/other/live
      btrpc cp -r /t /r/in; btrpc cat /r/in/t/sub/6 | cmp - part
      """)
  }

  @Test("A copy that needs more than the whole trash is refused, also if the present files are in many folders")
  func manyFolders() async throws {
    try await self.run(
      """
      for name in {1..200}; do mkdir -p live/$name; head -c 20480 part > live/$name/file; done
      btrpc put -r live /q; btrpc put part /q/old; btrpc rm /q/old; btrpc quota set /q 4400K
      refused put -r t /q; btrpc trash list /q | grep /q/old
      """)
  }

  @Test("Replaced, skipped and excluded files, holes and hard links do not count against a copy")
  func favours() async throws {
    try await self.run(
      """
      btrpc quota set /q 1M
      btrpc put -r t /q; btrpc put -r t /q; btrpc cp -r /t /q; btrpc put -r --update t /q
      cat large large large > t/1; touch -d 2001-01-01 t/1
      refused put -r t /q
      btrpc put -r --keep-newer t /q; btrpc put -r --exclude 1 t /q
      mkdir u; truncate -s 1G u/sparse; cp part u/0; for name in {1..9}; do ln u/0 u/$name; done
      btrpc put -r u /q
      refused cp -r /q/u /q/separate
      btrpc rm --permanent /q/u/{1..9}; btrpc cp -r /q/u /q/separate
      """)
  }

  @Test("Replacing a tree needs spare space for only one file", arguments: [100, 3_000])
  func replacement(kibibytes: Int) async throws {
    try await self.run(
      """
      fill() { for name in {1..6}; do head -c \(kibibytes)K /dev/urandom > v/$name; done; }
      mkdir v; fill; btrpc put -r v /q; btrpc quota set /q \(kibibytes * 15 / 2)K
      fill; btrpc put -r v /q; btrpc diff v /q/v
      fill; mkdir v/new; btrpc put -r v /; btrpc cp -r /v /q; btrpc diff v /q/v
      btrpc quota set /q \(kibibytes * 13 / 2)K
      fails_with 'the limit of' btrpc cp -r /v /q; btrpc diff v /q/v
      """)
  }

  @Test("A file that does not fit an inner quota does not stop the retries of other files")
  func innerQuota() async throws {
    try await self.run(
      """
      fill() { for name in {1..6}; do head -c 3000K /dev/urandom > v/b/$name; done; }
      mkdir -p v/a v/b; fill; btrpc put -r v /q; btrpc quota set /q 22500K; btrpc quota set /q/v/a 50K
      fill; cp part v/a; btrpc put -r v /
      fails_with 'the limit of' btrpc cp -r /v /q; btrpc diff v/b /q/v/b
      """)
  }

  @Test("A refusal says how much space is needed, and advises deletions only if they can help")
  func neededSpace() async throws {
    try await self.run(
      """
      btrpc quota set /q 400K
      fails_with 'nothing was copied.*too small.*at least 6..KB; store it elsewhere' btrpc put -r t /q
      head -c 9M /dev/urandom > film; btrpc put film /; btrpc quota set /q 12M; btrpc put film /q/first
      fails_with 'is reached, and this needs at least 9.0MB; remove files' btrpc put film /q
      fails_with 'is reached, and this needs at least 9.0MB; remove files' btrpc cp /film /q
      """)
  }

  @Test("A pipe that does not fit is not read again")
  func pipe() async throws {
    try await self.run(
      """
      btrpc quota set /q 300K
      fails_with 'the limit of' btrpc put part <(cat large) /q
      btrpc ls /q | diff - <(echo part)
      """)
  }

  @Test("A user's quota counts that user's files in other folders, and not those of other users")
  func owner() async throws {
    try await self.run(
      """
      btrpc user add /ann --create-profile ann; btrpc mkdir /team; btrpc share add /q /ann; btrpc share add /team /ann
      btrpc quota set --owner /ann 1M; btrpc put large /q/foreign
      btrpc --profile ann put large /team/own
      refused --profile ann put -r t /q
      btrpc --profile ann put large /q/old; btrpc rm /q/old; btrpc rm --permanent /team/own
      btrpc --profile ann put -r t /q
      """)
  }

  @Test("A move between clusters that cannot fit spares the trash, and a site's files do not count above it")
  func move() async throws {
    try await self.run(
      """
      btrpc put large /q/old; btrpc rm /q/old; btrpc quota set /q 550K; btrpc cp -r /t /site
      refused mv /site/t /q; btrpc trash list /q | grep /q/old
      btrpc quota set /q 700K; btrpc mv /site/t /q
      btrpc quota set / 2M; mkdir -p all/site; cat large large large large large > all/site/big
      btrpc put -r all/. /
      """, site: ["sector", "filesystem"])
  }

  @Test("A quota above a storage-only site does not refuse a copy into the site")
  func storageOnlySite() async throws {
    try await self.run(
      """
      btrpc quota set --owner /owner 500K; btrpc mkdir /site/in
      refused cp -r /t /q
      btrpc cp -r /t /site/in
      """, site: ["sector"])
  }
}
