// SPDX-License-Identifier: Apache-2.0

package import Foundation

/// The project's files that tests use, and the programs that `scripts/install-python` has installed.
package enum Installed {
  package static let schema = Self.path("Schema")
  package static let clients = Self.path("Tests/System/InteropTests")
  /// The cache for clients that take long to compile.
  package static let compiledClients = Self.path(".build/clients")
  /// The build cache of `scripts/go`, which compiles many of the same packages as tests.
  package static let goCache = Self.path(".build/go/cache")

  /// A file or folder of the project, by its path there.
  package static func page(_ path: String) -> URL { Built.package.appending(path: path) }

  /// The absolute path of a file or folder of the project. It can contain spaces, so quote it in scripts.
  package static func path(_ path: String) -> String { self.page(path).path(percentEncoded: false) }

  /// The interpreter that has the packages of scripts/requirements.txt.
  package static let python =
    ProcessInfo.processInfo.environment["BLOCKTREE_PYTHON"] ?? Self.path(".build/python/bin/python")
  /// Installed from scripts/requirements.txt, too.
  package static let buf = URL(filePath: Self.python).deletingLastPathComponent().appending(path: "buf").path(
    percentEncoded: false)

  /// The program that `scripts/install-conda` has installed, or the system's.
  package static let grpcurl = {
    let own = Self.path(".build/conda/grpcurl/bin/grpcurl")
    return FileManager.default.isExecutableFile(atPath: own) ? own : "grpcurl"
  }()
}
