// SPDX-License-Identifier: Apache-2.0

import Node
import TestSupport

/// A node that runs in `btnode`, so that tests of embedded clusters can check the programs of a release.
struct SpawnedNode: RunningNode {
  let directory: NodeDirectory
  private let program: Program

  init(_ directory: NodeDirectory, environment: [String: String]) throws {
    self.directory = directory
    self.program = try Program("btnode", ["run", "--dir", directory.path], environment: environment)
  }

  var logText: String { self.program.errors }

  func waitUntilReady() async throws { try await self.program.ready() }
  func stop() async throws { try await self.program.stop() }
}
