// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

/// Runs the commands of the manual, page by page. CONTRIBUTING.md says how pages are written for that.
@Suite("The manual", .needsMake, .timeLimit(.minutes(15)), .timed)
struct ManualTests {
  /// Two READMEs, and the pages in `docs` that have commands. A page does not run by itself if another page starts from
  /// all of its commands.
  static let pages: [String] = {
    let names = (try? FileManager.default.contentsOfDirectory(atPath: Installed.path("docs"))) ?? []
    let paths: [String] = names.filter { $0.hasSuffix(".md") }.sorted().map { "docs/\($0)" }
    let all: [[ManualStep]] = paths.map { (try? ManualStep.all(of: Installed.page($0))) ?? [] }
    let needed = zip(paths, all).filter { _, steps in
      !steps.isEmpty && !all.contains { $0.count > steps.count && $0.starts(with: steps) }
    }
    return ["README.md", "Sources/Clients/README.md"] + needed.map { $0.0 }
  }()

  @Test(
    "the commands of a page work as they stand, and print what the page shows",
    .needs("python", "curl", "grpcurl", "grpc-ruby", "rclone"), arguments: Quick.sample(4, of: pages))
  func page(name: String) async throws {
    let steps = try ManualStep.all(of: Installed.page(name))
    try #require(!steps.isEmpty)
    var shell = try ManualShell()
    defer { shell.bash.killAll() }
    for step in steps {
      guard let problem = try await shell.problem(with: step) else { continue }
      Issue.record("\(name): \(problem)")
      return
    }
    #expect(try shell.leftovers() == [])
  }

  @Test("a pasted block fails if any of its commands does")
  func failureInBlock() async throws {
    var shell = try ManualShell()
    defer { shell.bash.killAll() }
    #expect(try await shell.problem(with: ManualStep(command: "false\ntrue"))?.contains("ended with 1") == true)
    #expect(try await shell.problem(with: ManualStep(command: "false || true\ntrue")) == nil)
  }

  @Test("the reference of commands has the present help")
  func commandReference() async throws {
    let programs = try Built.programs
    let end = try await Program(Installed.path("scripts/generate-commands"), [programs]).end()
    let isCurrent = try end.output == String(contentsOf: Installed.page("docs/commands.md"), encoding: .utf8)
    #expect(isCurrent, "run `make command-reference`. \(end.errors)")
  }

  @Test("the index names every page")
  func index() throws {
    let index = try String(contentsOf: Installed.page("docs/README.md"), encoding: .utf8)
    let names = try FileManager.default.contentsOfDirectory(atPath: Installed.path("docs"))
    #expect(names.filter { $0.hasSuffix(".md") && !index.contains("](\($0))") } == ["README.md"])
  }

  @Test("outputs may differ in numbers, sizes, times and ids, but not in words")
  func shapes() {
    let shown = ["Node  Used  Age", "/node1   3.0M  2m 12s", "domain   ztn46f5yexsfi5coiqpvxajplrv53pd"]
    let printed = "domain aaaaaaaaaaaaaaaaaaaa\nNode  Used  Age\n/node2  512  0.3s\n"
    #expect(ManualStep(command: "", output: shown).isShown(by: printed))
    #expect(!ManualStep(command: "", output: shown).isShown(by: printed + "and more\n"))
    #expect(ManualStep(command: "", output: shown + ["…"]).isShown(by: printed + "and more\n"))
    #expect(!ManualStep(command: "", output: shown).isShown(by: printed.replacing("/node2", with: "/other2")))
    #expect(ManualStep(command: "", output: ["{a, …}"]).isShown(by: "{a, b}"))
    #expect(!ManualStep(command: "", output: ["{a, …}"]).isShown(by: "{b, a}"))
  }
}
