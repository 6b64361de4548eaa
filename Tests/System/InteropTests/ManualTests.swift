// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

/// Runs the commands of the manual, page by page. CONTRIBUTING.md says how pages are written for that.
@Suite("The manual", .needsMake, .timeLimit(.minutes(15)), .timed)
struct ManualTests {
  /// The README, and the pages in `docs` that have commands. A page does not run by itself if another page starts from
  /// all of its commands.
  static let pages: [String] = {
    let names = (try? FileManager.default.contentsOfDirectory(atPath: Installed.page("docs").path())) ?? []
    let paths: [String] = names.sorted().map { "docs/\($0)" }
    let all: [[ManualStep]] = paths.map { (try? ManualStep.all(of: Installed.page($0))) ?? [] }
    let needed = zip(paths, all).filter { _, steps in
      !steps.isEmpty && !all.contains { $0.count > steps.count && $0.starts(with: steps) }
    }
    return ["README.md"] + needed.map { $0.0 }
  }()

  @Test(
    "the commands of a page work as they stand, and print what the page shows",
    .needs("python", "curl", "grpcurl", "grpc-ruby", "recent-rclone"), arguments: pages)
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
  }

  @Test("outputs may differ in numbers, sizes, times and ids, but not in words")
  func shapes() {
    let shown = ["Process  Used  Age", "/node1   3.0M  2m 12s", "domain   ztn46f5yexsfi5coiqpvxajplrv53pd"]
    let printed = "domain aaaaaaaaaaaaaaaaaaaa\nProcess  Used  Age\n/node2  512  0.3s\n"
    #expect(ManualStep(command: "", output: shown).isShown(by: printed))
    #expect(!ManualStep(command: "", output: shown).isShown(by: printed + "and more\n"))
    #expect(ManualStep(command: "", output: shown + ["…"]).isShown(by: printed + "and more\n"))
    #expect(!ManualStep(command: "", output: shown).isShown(by: printed.replacing("/node2", with: "/other2")))
  }
}

/// A command of a page, and the output that the page shows.
private struct ManualStep: Equatable {
  var command: String
  var output: [String] = []

  /// The exit status that a comment like `# status 1` behind the command says; else 0.
  var status: String {
    let parts = self.command.components(separatedBy: "# status ")
    return parts.count > 1 ? parts[parts.count - 1] : "0"
  }

  /// The commands in `console` blocks, after those of the page that this page says to start from. A block that
  /// begins with the name of a file creates that file.
  ///
  /// - Parameter section: the anchor of the last section to read; nil for the whole page.
  static func all(of page: URL, through section: Substring? = nil) throws -> [ManualStep] {
    let folder = page.deletingLastPathComponent()
    let fileName = /(?:#|\/\/) (\w+\.(?:py|proto|sh))/
    var steps: [ManualStep] = []
    var isLastSection = false
    var isInside = false
    var isProgram = false
    for line in try String(contentsOf: page, encoding: .utf8).components(separatedBy: "\n") {
      if let section, line.hasPrefix("##") {
        if isLastSection { break }
        isLastSection = line.lowercased().split(separator: " ").dropFirst().joined(separator: "-") == section
      } else if line.hasPrefix("Start from ["), let link = line.firstMatch(of: /\]\(([^)#]+)(?:#([^)]+))?/) {
        steps = try self.all(of: folder.appending(path: String(link.1)), through: link.2) + steps
      } else if line.hasPrefix("```") {
        if isProgram, let last = steps.indices.last { steps[last].command += "\nEND" }
        isInside = line == "```console"
        isProgram = false
      } else if let name = line.wholeMatch(of: fileName)?.1 {
        isProgram = true
        steps.append(ManualStep(command: "cat > \(name) <<'END'"))
      } else if isProgram, let last = steps.indices.last {
        steps[last].command += "\n\(line)"
      } else if isInside, line.hasPrefix("$ ") {
        steps.append(ManualStep(command: String(line.dropFirst(2))))
      } else if isInside, let last = steps.indices.last {
        if steps[last].command.hasSuffix("\\") {
          steps[last].command += "\n\(line)"
        } else {
          steps[last].output.append(line)
        }
      }
    }
    // The programs are built already.
    return steps.filter { !$0.command.hasPrefix("make ") }
  }

  /// Whether lines of the same shape were printed, in any order. Other lines are allowed if the page has a line `…`.
  func isShown(by printed: String) -> Bool {
    // Bash reports at any time that a job was killed.
    var left = Self.shapes(printed).filter { !$0.contains(" Killed ") }
    for line in Self.shapes(self.output.filter { $0 != "…" }.joined(separator: "\n")) {
      guard let place = left.firstIndex(of: line) else { return false }
      left.remove(at: place)
    }
    return left.isEmpty || self.output.contains("…")
  }

  /// The lines that are not empty, with 0 in place of each id, number, size and time, and one 0 for several in a row.
  private static func shapes(_ text: String) -> [String] {
    let code = /([0-9A-Z]{4}-){3}[0-9A-Z]{5}/
    // Further backups within the same second are numbered.
    let backup = /[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}-[0-9]{2}-[0-9]{2}Z(-[0-9]+)?/
    let named = text.replacing(code, with: "0").replacing(backup, with: "0").replacing(/[a-z0-9]{16,}/, with: "0")
    let counted = named.replacing(/[0-9]+(\.[0-9]+)?/, with: "0")
    let measured = counted.replacing(/0([KMGTP]?i?B?|ms|µs|[smh])(?![A-Za-z0-9])/, with: "0")
    let zeros = /0( 0)+/
    let lines: [String] = measured.components(separatedBy: "\n").map { $0.split(separator: " ").joined(separator: " ") }
    return lines.filter { !$0.isEmpty }.map { $0.replacing(zeros, with: "0") }
  }
}

/// A bash that runs one command after the other, so that each finds the files, variables and jobs of those before it.
/// Its programs listen at a loopback address that no other test uses.
private struct ManualShell {
  private let scratch: Scratch
  let bash: Program
  private let address = NodeUnderTest.newHost()
  private var count = 0

  private static let loop = """
    exec < /dev/null > /dev/null 2>&1
    steps=$(dirname "$PWD")
    for ((step = 1; ; step++)); do
      until [ -e "$steps/$step" ]; do sleep 0.02; done
      . "$steps/$step" > "$steps/$step.output" 2>&1
      echo $? > "$steps/status"
      mv "$steps/status" "$steps/$step.status"
    done
    """

  /// The time for a command to end, for a background command to print its output, and for a repeated command until the
  /// cluster is in the state that the page shows.
  private static let patience = Duration.seconds(120)
  private static let repeated = [
    "cluster status", "cluster transfer", "cluster recover", "btrpc find", "btrpc links", "message call",
  ]

  /// Makes a folder with the parts of the project that the pages use.
  init() throws {
    self.scratch = try Scratch()
    let folder = "\(self.scratch.path)/project"
    let files = FileManager.default
    try files.createDirectory(atPath: "\(folder)/.build", withIntermediateDirectories: true)
    try files.copyItem(atPath: Installed.schema, toPath: "\(folder)/Schema")
    let python = URL(filePath: Installed.python).deletingLastPathComponent().deletingLastPathComponent()
    let programs = try URL(filePath: Program.path(of: "btrpc")).deletingLastPathComponent()
    let links = [
      "Sources": Installed.page("Sources"), "Tests": Installed.page("Tests"), ".build/python": python,
      ".build/release": programs,
    ]
    for (link, place) in links {
      try files.createSymbolicLink(atPath: "\(folder)/\(link)", withDestinationPath: place.path())
    }
    let tools = ["grpcurl", "rclone"].map { Installed.page(".build/conda/\($0)/bin").path() }.joined(separator: ":")
    self.bash = try Program(
      "bash", ["-c", "cd '\(folder)'\n\(Self.loop)"],
      environment: [
        "PATH": "\(folder)/.build/python/bin:\(tools):/usr/bin:/bin", "LC_ALL": "C.UTF-8", "TZ": "UTC",
        "PYTHONDONTWRITEBYTECODE": "1", "RCLONE_CONFIG": "\(folder)/rclone.conf",
      ])
  }

  private func text(_ name: String) -> String? {
    FileManager.default.contents(atPath: "\(self.scratch.path)/\(name)").map { String(decoding: $0, as: UTF8.self) }
  }

  /// Runs a command of a page. Describes the result if it is not what the page says.
  mutating func problem(with step: ManualStep) async throws -> String? {
    let deadline = ContinuousClock.now + Self.patience
    while true {
      self.count += 1
      try step.command.replacing("127.0.0.1", with: self.address)
        .write(toFile: "\(self.scratch.path)/\(self.count)", atomically: true, encoding: .utf8)
      var (status, output): (String?, String) = (nil, "")
      repeat {
        try await Task.sleep(for: .milliseconds(20))
        status = self.text("\(self.count).status")?.trimmingCharacters(in: .newlines)
        output = self.text("\(self.count).output") ?? ""
        if status == step.status, step.isShown(by: output) { return nil }
      } while (status == nil || step.command.hasSuffix("&")) && deadline > .now
      guard status != nil, deadline > .now, Self.repeated.contains(where: { step.command.contains($0) }) else {
        return "$ \(step.command)\n\(output)ended with \(status ?? "nothing"), and should print:\n"
          + step.output.joined(separator: "\n")
      }
      try await Task.sleep(for: .milliseconds(500))
    }
  }
}
