// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import EmbeddedClusters
import TestSupport
import Testing

@Suite("File commands that meet a credential", .timeLimit(.minutes(15)), .timed)
struct CredentialFileCommandTests {
  private func succeed(_ script: String) async throws {
    try await EmbeddedCluster.with { cluster in
      let scratch = try Scratch()
      try await Shell(directory: scratch.path, profile: cluster.profileDirectory).succeed(script)
      withExtendedLifetime(scratch) {}
    }
  }

  @Test("put, cp and mv say that the path is a user")
  func refusals() async throws {
    try await self.succeed(
      """
      btrpc user add /bob --create-profile profile
      mkdir -p photos t; echo 1 > small; seq 99999 > large; echo 1 > t/bob; btrpc put small /
      for arguments in 'put -r photos /bob' 'put small /bob' 'put large /bob' 'put t/bob /' 'cp /small /bob' \\
        'mv /small /bob' 'mv /bob /other'; do
        fails_with '/bob is a user.*another path' btrpc $arguments
      done
      btrpc --profile profile ls /
      btrpc mkdir /staff; btrpc user add /staff/ann --create-profile ann
      fails_with '/staff contains a user' btrpc mv /staff /team
      """)
  }

  @Test("rm asks before it removes a user, but only at a terminal", .needs("script"))
  func removal() async throws {
    try await self.succeed(
      """
      btrpc mkdir /staff; echo 1 | btrpc put - /staff/note
      for name in a b c d; do btrpc user add /staff/$name --create-profile $name; done
      answer() { echo "$1" | script -qec "btrpc rm $2" /dev/null > said; }
      (! answer '' /staff/a)
      grep '/staff/a is a user' said
      answer y /staff/b
      answer n '-f /staff/c'
      btrpc rm /staff/d
      (! answer n '-r /staff')
      test "$(btrpc ls /staff)" = a
      btrpc --profile a ls /
      """)
  }
}
