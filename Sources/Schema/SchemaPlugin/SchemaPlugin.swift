// SPDX-License-Identifier: Apache-2.0

import Foundation
import PackagePlugin

/// Generates the Swift sources of a target from the messages and calls in `Schema`.
///
/// It plans one command, `scripts/provide-generated`. The command copies `Generated` if that is current, and generates
/// the sources again if `Schema` has changed.
@main
struct SchemaPlugin: BuildToolPlugin {
  func createBuildCommands(context: PluginContext, target: any Target) throws -> [Command] {
    let package = context.package.directoryURL
    let schema = package.appending(path: "Schema")
    let generated = package.appending(path: "Generated")
    let output = context.pluginWorkDirectoryURL.appending(path: "Generated")

    let schemaFiles = try Self.files(below: schema, suffix: ".proto")
    var sources = ["DescriptorSet.swift"]
    for file in schemaFiles {
      // The file name that the generators choose with the option FileNaming=PathToUnderscores.
      let name = file.dropLast(".proto".count).replacing("/", with: "_")
      sources.append("\(name).pb.swift")
      if try Self.definesService(schema.appending(path: file)) { sources.append("\(name).grpc.swift") }
    }

    let scripts = ["generate", "provide-generated", "schema-digest"].map { package.appending(path: "scripts/\($0)") }
    let committed = try Self.files(below: generated, suffix: "").map { generated.appending(path: $0) }
    return [
      .buildCommand(
        displayName: "Generating \(target.name) from Schema",
        executable: package.appending(path: "scripts/provide-generated"),
        arguments: [output.path(percentEncoded: false)] + sources,
        inputFiles: schemaFiles.map { schema.appending(path: $0) } + committed + scripts
          + [package.appending(path: "Package.swift")],
        outputFiles: sources.map { output.appending(path: $0) })
    ]
  }

  /// Paths relative to `directory`, sorted.
  private static func files(below directory: URL, suffix: String) throws -> [String] {
    try FileManager.default.subpathsOfDirectory(atPath: directory.path(percentEncoded: false))
      .filter { $0.hasSuffix(suffix) }
      .sorted()
  }

  private static func definesService(_ file: URL) throws -> Bool {
    let lines = try String(contentsOf: file, encoding: .utf8).split(whereSeparator: \.isNewline)
    return lines.contains { $0.hasPrefix("service ") }
  }
}
