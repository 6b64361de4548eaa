// SPDX-License-Identifier: Apache-2.0

/// Limits and times of the leases with which clients cache names and descriptions.
package enum LeaseLimits {
  /// How long leases last after the leader has received a renewal.
  package static let duration = Duration.seconds(5)
  /// How long after a change the leader grants no lease for the changed data. Further changes in this time need no
  /// recall.
  package static let quietTime = Duration.milliseconds(200)
  /// How long after a change in a directory it is not leased ahead of its use.
  static let quietTimeForGuesses: Duration = .seconds(1)
  /// How long a read may list further directories. It must end well within ``readDurationMax``.
  static let guessingTimeMax: Duration = .milliseconds(500)
  /// How long after catching up a member serves leased content, and so may miss the removal of a permission.
  static let catchUpValidity: Duration = .seconds(2)
  /// The longest time between the beginning of a read and the grant of a lease for its result.
  static let readDurationMax = Duration.seconds(2)
  /// A holder that takes longer to confirm a recall loses the leases that the recall concerns.
  static let confirmationTimeMax = Duration.seconds(2)
  /// How long its principal then gets no lease of these directories.
  static let penalty = Duration.seconds(30)

  package static let holdersMax = 4_096
  package static let holdersPerPrincipalMax = 1_024
  package static let leasesPerHolderMax = 8_192
  /// The most leases of all holders together. Each takes about 200 bytes.
  static let leasesMax = 1 << 18
  /// The most subdirectories that the lease of a passed directory covers.
  static let filterSizeMax: Int = 256
  /// The most directories above a leased one.
  static let depthMax = 64
}
