// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport

/// Folders of the package that these tests read.
enum PackageFolder {
  static let schema = Built.package.appending(path: "Schema")
  static let generated = Built.package.appending(path: "Generated")

  /// Relative paths of all schema files, sorted.
  static func schemaPaths() throws -> [String] {
    try FileManager.default.subpathsOfDirectory(atPath: Self.schema.path(percentEncoded: false))
      .filter { $0.hasSuffix(".proto") }
      .sorted()
  }
}
