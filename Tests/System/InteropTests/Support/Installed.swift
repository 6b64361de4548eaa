// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport

/// The project's files that these tests use, and the programs that `scripts/install-python` has installed.
enum Installed {
  static let schema = Self.page("Schema").path()
  static let clients = Self.page("Tests/System/InteropTests").path()
  /// The cache for clients that take long to compile.
  static let compiledClients = Self.page(".build/clients").path()
  /// The build cache of `scripts/go`, which compiles many of the same packages as these tests.
  static let goCache = Self.page(".build/go/cache").path()

  /// A file or folder of the project, by its path there.
  static func page(_ path: String) -> URL { Built.package.appending(path: path) }

  /// The interpreter that has the packages of scripts/requirements.txt.
  static let python =
    ProcessInfo.processInfo.environment["BLOCKTREE_PYTHON"] ?? Self.page(".build/python/bin/python").path()
  /// Installed from scripts/requirements.txt, too.
  static let buf = URL(filePath: Self.python).deletingLastPathComponent().appending(path: "buf").path()

  /// The program that `scripts/install-conda` has installed, or the system's.
  static let grpcurl = {
    let own = Self.page(".build/conda/grpcurl/bin/grpcurl").path()
    return FileManager.default.isExecutableFile(atPath: own) ? own : "grpcurl"
  }()
}
