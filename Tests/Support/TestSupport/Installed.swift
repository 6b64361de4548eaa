// SPDX-License-Identifier: Apache-2.0

package import Foundation

/// The project's files that tests use, and the programs that `scripts/install-python` has installed.
package enum Installed {
  package static let schema = Self.page("Schema").path()
  package static let clients = Self.page("Tests/System/InteropTests").path()
  /// The cache for clients that take long to compile.
  package static let compiledClients = Self.page(".build/clients").path()
  /// The build cache of `scripts/go`, which compiles many of the same packages as tests.
  package static let goCache = Self.page(".build/go/cache").path()

  /// A file or folder of the project, by its path there.
  package static func page(_ path: String) -> URL { Built.package.appending(path: path) }

  /// The interpreter that has the packages of scripts/requirements.txt.
  package static let python =
    ProcessInfo.processInfo.environment["BLOCKTREE_PYTHON"] ?? Self.page(".build/python/bin/python").path()
  /// Installed from scripts/requirements.txt, too.
  package static let buf = URL(filePath: Self.python).deletingLastPathComponent().appending(path: "buf").path()

  /// The program that `scripts/install-conda` has installed, or the system's.
  package static let grpcurl = {
    let own = Self.page(".build/conda/grpcurl/bin/grpcurl").path()
    return FileManager.default.isExecutableFile(atPath: own) ? own : "grpcurl"
  }()
}
