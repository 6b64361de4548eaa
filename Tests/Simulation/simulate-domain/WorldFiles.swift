// SPDX-License-Identifier: Apache-2.0

/// Files that the director shares with the program that a person started. The paths are relative to a world.
enum WorldFiles {
  /// The program of the simulated processes.
  static let program = "../btnode"
  /// The program that people use on the command line.
  static let clientProgram = "../btrpc"
  /// This program, in which people work.
  static let director = "../simulate-domain"
  /// A line for each world: seed, operations, faults, virtual milliseconds, failures, hash, polls, cached polls,
  /// recycled segments, snapshots.
  static let counts = "../counts"
  /// Exists when a world has failed.
  static let failure = "../failure"
  /// Everything that happened in a failed world.
  static let events = "events.txt"
}
