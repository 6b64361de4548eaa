// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport

/// A bash that runs one command after the other, so that each finds the files, variables and jobs of those before it.
/// Its programs listen at a loopback address that no other test uses.
struct ManualShell {
  private let scratch: Scratch
  let bash: Program
  private let address = NodeUnderTest.newHost()
  private var count = 0

  private static let loop = """
    exec < /dev/null > /dev/null 2>&1
    steps=$(dirname "$PWD")
    trap 'failure=$?' ERR
    for ((step = 1; ; step++)); do
      until [ -e "$steps/$step" ]; do sleep 0.02; done
      failure=0
      . "$steps/$step" > "$steps/$step.output" 2>&1
      echo $failure > "$steps/status"
      mv "$steps/status" "$steps/$step.status"
    done
    """

  /// The time for a command to end, for a background command to print its output, and for a repeated command until the
  /// cluster is in the state that the page shows.
  private static let patience = Duration.seconds(120)
  private static let repeated = [
    "cluster status", "cluster transfer", "cluster recover", "btrpc find", "btrpc links", "message call",
  ]

  /// The places where the pages mount disks. Each page gets its own.
  private static let disks = ["/mnt/backup", "/media/stick"]

  /// Makes a folder with the parts of the project that the pages use.
  init() throws {
    self.scratch = try Scratch()
    let folder = "\(self.scratch.path)/project"
    let files = FileManager.default
    try files.createDirectory(atPath: "\(folder)/.build", withIntermediateDirectories: true)
    for name in ["/home", "/tmp"] + Self.disks {
      try files.createDirectory(atPath: self.scratch.path + name, withIntermediateDirectories: true)
    }
    try files.copyItem(atPath: Installed.schema, toPath: "\(folder)/Schema")
    let python = URL(filePath: Installed.python).deletingLastPathComponent().deletingLastPathComponent()
    let programs = try URL(filePath: Program.path(of: "btrpc")).deletingLastPathComponent()
    let links = [
      "Sources": Installed.page("Sources"), "Tests": Installed.page("Tests"), ".build/python": python,
      ".build/release": programs,
    ]
    for (link, place) in links {
      try files.createSymbolicLink(atPath: "\(folder)/\(link)", withDestinationPath: place.path(percentEncoded: false))
    }
    // A page must not enable a timer on the machine that tests it.
    let stubs = "\(self.scratch.path)/stubs"
    try files.createDirectory(atPath: stubs, withIntermediateDirectories: true)
    for tool in ["systemctl", "loginctl"] {
      try "#!/bin/sh\n".write(toFile: "\(stubs)/\(tool)", atomically: true, encoding: .utf8)
      try files.setAttributes([.posixPermissions: 0o755], ofItemAtPath: "\(stubs)/\(tool)")
    }
    let tools = Installed.path(".build/conda/grpcurl/bin")
    self.bash = try Program(
      "bash", ["-c", "cd '\(folder)'\n\(Self.loop)"],
      environment: [
        "PATH": "\(stubs):\(folder)/.build/python/bin:\(tools):/usr/bin:/bin", "LC_ALL": "C.UTF-8", "TZ": "UTC",
        "PYTHONDONTWRITEBYTECODE": "1", "RCLONE_CONFIG": "\(self.scratch.path)/rclone.conf",
        "HOME": "\(self.scratch.path)/home", "TMPDIR": "\(self.scratch.path)/tmp",
      ])
  }

  /// The names that the commands have created in the checkout.
  func leftovers() throws -> Set<String> {
    try Set(FileManager.default.contentsOfDirectory(atPath: "\(self.scratch.path)/project"))
      .subtracting([".build", "Schema", "Sources", "Tests"])
  }

  private func text(_ name: String) -> String? {
    FileManager.default.contents(atPath: "\(self.scratch.path)/\(name)").map { String(decoding: $0, as: UTF8.self) }
  }

  /// Runs a command of a page. Describes the result if it is not what the page says.
  mutating func problem(with step: ManualStep) async throws -> String? {
    let deadline = ContinuousClock.now + Self.patience
    while true {
      self.count += 1
      try Self.disks.reduce(step.command) { $0.replacing($1, with: self.scratch.path + $1) }
        .replacing("127.0.0.1", with: self.address)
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
