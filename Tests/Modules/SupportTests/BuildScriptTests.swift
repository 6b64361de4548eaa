// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@Suite("The checks before a build", .timeLimit(.minutes(5)))
struct BuildScriptTests {
  @Test(
    "An older Swift is refused, and a newer one gets a warning",
    arguments: [
      ("6.3.1", "true", ""), ("6.3", "true", ""), ("6.2.4", "", "needs Swift 6.3, but this is Swift 6.2."),
      ("5.10", "", "this is Swift 5.10."), ("6.4-dev", "false", "warning"), ("6.10", "false", "warning"),
    ])
  func swiftVersion(version: String, isTested: String, message: String) async throws {
    let end = try await Self.run(
      """
      swiftc() { echo '"compilerVersion": "Swift version \(version) (swift-RELEASE)",'; }
      source scripts/compiler/find-toolchain
      printf %s $is_tested_swift
      """)
    #expect(end.output == isTested && (end.status == 0) == !isTested.isEmpty, "\(end)")
    #expect(message.isEmpty ? end.errors.isEmpty : end.errors.contains(message), "\(end)")
  }

  @Test(
    "The build uses a listed version, or names the package",
    arguments: [
      ("1.1.10", "1.1.10", ""), ("1.1.10", "1.1.1", "example.org/Dove: the list has 1.1.10, but SwiftPM chose 1.1.1"),
      ("v1.1.1", "1.1.1", "wrong line: https://example.org/Dove v1.1.1"),
      ("1.1.1\nhttps://example.org/Dove 1.1.2", "1.1.1", "wrong line: https://example.org/Dove 1.1.2"),
    ])
  func pins(listed: String, chosen: String, message: String) async throws {
    let end = try await Self.run(
      #"""
      echo 'https://example.org/Dove \#(listed)' > scripts/swift-packages.txt
      resolve() {
        grep --quiet '"identity": "dove".*"version": "\#(listed)"' Package.resolved || return
        printf '"%s" : "%s"\n' location https://example.org/Dove.git revision 1f version \#(chosen) > Package.resolved
      }
      export -f resolve
      scripts/pin-packages bash -c resolve
      # The next build must not need the network.
      scripts/pin-packages false
      """#)
    #expect((end.status == 0) == message.isEmpty && (message.isEmpty || end.errors.contains(message)), "\(end)")
  }

  @Test("A system without apt gets the names of the missing packages")
  func otherSystem() async throws {
    let end = try await Self.run(
      """
      mkdir bin
      ln --symbolic "$BASH" bin/bash
      ln --symbolic "$BASH" bin/git
      PATH=$PWD/bin scripts/install-packages git g++ zlib1g-dev
      """)
    #expect(end.status == 1 && end.errors.hasSuffix("missing packages: g++ zlib1g-dev\n"), "\(end)")
  }

  /// Runs a script in a folder with copies of the scripts under test.
  private static func run(_ script: String) async throws -> Program.End {
    let scratch = try Scratch()
    defer { withExtendedLifetime(scratch) {} }
    let copy = """
      cd "$0"
      cp --parents Package.swift scripts/{compiler/find-toolchain,install-packages,pin-packages} "$1"
      cd "$1"
      """
    return try await Program.run("bash", ["-ec", "\(copy)\n\(script)", Installed.path("."), scratch.path])
  }
}
