// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser

/// The parts of the node benchmark that can run on their own.
enum NodeBenchPhase: String, BenchPart {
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
  /// Calls from a Go client through `btrpc connect`, beside direct calls and `btrpc`.
  case endpoint
  /// A large file, written to the node and read.
  case transfer

  /// Whether the phase needs a node.
  var usesNode: Bool {
    switch self {
    case .tls, .grpc, .start: false
    case .clients, .exposed, .endpoint, .transfer: true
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

  static let full = Scale(loadMilliseconds: 2_000, transferByteCount: 1 << 30, fileCount: 2_000)
  static let quick = Scale(loadMilliseconds: 200, transferByteCount: 16 << 20, fileCount: 100)

  var loadDuration: Duration { .milliseconds(self.loadMilliseconds) }
}
