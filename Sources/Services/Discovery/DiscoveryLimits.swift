// SPDX-License-Identifier: Apache-2.0

/// The limits of discovery's requests and answers. `AnswerLifetime` says how long answers are valid.
package enum DiscoveryLimits {
  /// The maximum number of processes in an answer.
  package static let foundProcessesMax = 256
  /// The maximum number of routes in a list.
  package static let listedRoutesMax = 1_000
  /// Refusals are sent at multiples of this time after the request, so that their timing does not tell whether data was
  /// read from the disk. Longer than it takes to read a directory.
  package static let refusalRoundingInterval = Duration.milliseconds(20)
  /// The timeout for opening a connection, and again for the call over it.
  package static let callTimeout = Duration.seconds(3)
}
