// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import Foundation
import TestSupport
import Testing

@Suite("Backups of a domain with sites", .needsMake, .timeLimit(.minutes(15)), .timed)
struct SiteBackupTests {
  @Test("backups cover all sites that are not excluded, and a missing site fails the run after the others")
  func sites() async throws {
    try await DaemonCluster.with(1) { cluster in
      let scratch = try Scratch()
      defer { withExtendedLifetime(scratch) {} }
      let shell = Shell(directory: scratch.path, profile: cluster.profileDirectory)
      try await shell.succeed("btrpc backup schedule kept --no-timer --temporary .; btrpc mkdir /a /b")
      let first = try await cluster.add(1, to: "/a")
      let second = try await cluster.add(1, to: "/b")
      try await cluster.btrpc("mkdir", "--parents", "/b/in/c")
      _ = try await cluster.add(1, to: "/b/in/c")
      try await shell.succeed(
        """
        for site in /a /b /b/in/c; do echo $site | btrpc put - $site/file; done
        btrpc backup run > said
        test "$(grep -c ': made' said) $(grep -c 'as a trial' said)" = '4 4'
        for site in /a /b /b/in/c; do test "$(btrpc backup get kept $site/file -)" = $site; done
        test "$(btrpc backup verify kept --temporary . | grep -c 'was restored')" = 4
        btrpc backup export kept exported
        btrpc cluster verify-backup exported > said
        grep 'generation: *1,' said
        btrpc backup create some --except /b > said
        test "$(grep -c made said)" = 3
        grep '^/b/in/c: made' said
        first=$(awk '/^made/ { sub(":", "", $2); print $2; exit }' said)
        for text in second third; do echo $text | btrpc put - /a/file; btrpc backup create some --except /b; done
        for option in --id --at; do test "$(btrpc backup get some /a/file - $option $first)" = /a; done
        test "$(btrpc backup list some /a/file --versions | grep -c ^2)" = 3
        fails_with 'not the top directory of a site' btrpc backup create some --except /b/in
        """)

      await cluster.kill(first[0])
      try await shell.succeed(
        """
        fails_with '/a: this site was not backed up' btrpc --timeout 5 backup create rest
        test "$(ls rest/*.backup | wc -l)" = 3
        fails_with 'kept: /a: ' btrpc --timeout 5 backup run
        btrpc --timeout 5 backup schedule kept --except /a --no-timer
        btrpc --timeout 5 backup run
        """)

      await cluster.kill(second[0])
      try await shell.succeed(
        """
        fails_with '/b/in/c: this site was not' btrpc --timeout 5 backup create some --except /a --except /b
        btrpc --timeout 5 backup create some --except /a --except /b --except /b/in/c
        """)
    }
  }
}
