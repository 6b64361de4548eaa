// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser

/// The parts of the node benchmark that can run on their own.
enum NodeBenchPhase: String, BenchPart {
  /// The machine's disk, without a node.
  case disk
  /// Encryption and hashing with OpenSSL, on one core.
  case crypto
  /// A large file from nginx to curl.
  case tls
  /// Calls between two programs that use grpc-go.
  case grpc
  /// The start of `btrpc`.
  case start
  /// Calls from a Go client to the node.
  case clients
  /// Calls to a server behind `btrpc expose`, and behind nginx.
  case exposed
  /// The small calls of `grpc` and `clients`, while other programs compute on all cores.
  case busy
  /// Commits of single sectors.
  case commits
  /// Reads of single sectors.
  case reads
  /// Reads of a file's attributes.
  case stat
  /// A large file, written to the node and read.
  case transfer
  /// Small files, written to the node and read.
  case files

  /// Whether the phase needs a node.
  var usesNode: Bool {
    switch self {
    case .disk, .crypto, .tls, .grpc, .start: false
    case .clients, .exposed, .busy, .commits, .reads, .stat, .transfer, .files: true
    }
  }
}

/// The amount of work for each figure.
struct Scale: Sendable, Codable {
  /// The duration of each load of small operations.
  var loadMilliseconds: Int = 0
  /// The size of the large file, and of the files in comparable baselines.
  var transferByteCount: Int = 0
  var fileCount: Int = 0
  /// The number of inodes from which sectors are read.
  var readInodeCount: Int = 0
  /// The number of bytes written in pieces of 4 KiB, each with a sync.
  var syncedByteCount: Int = 0

  static let full = Scale(
    loadMilliseconds: 2_000, transferByteCount: 1 << 30, fileCount: 2_000, readInodeCount: 8_192,
    syncedByteCount: 16 << 20)
  static let quick = Scale(
    loadMilliseconds: 200, transferByteCount: 16 << 20, fileCount: 100, readInodeCount: 256,
    syncedByteCount: 1 << 20)

  var loadDuration: Duration { .milliseconds(self.loadMilliseconds) }
}
