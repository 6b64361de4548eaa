// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser

/// `btbench mount`
struct MountBenchCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "mount",
    abstract: "Measures a mounted directory, and compares it with a local folder and with sshfs.",
    discussion: """
      Three processes of this machine serve the directory, over mutual TLS. It is mounted with the defaults of 'btrpc \
      mount' (mount), with '--no-leases' (unleased), with '--async' (async), and with '--cache 1' (cached). sshfs uses \
      an sshd of its own on the loopback interface; both programs are optional. Each run measures the folders one \
      after the other.
      If a phase fails, the other phases are still measured, and the exit status is 1.
      """)

  @Option(help: MountPhase.optionHelp())
  var only: [MountPhase] = []

  @Option(name: .customLong("kind"), help: FolderKind.optionHelp("Measure only this kind of folder"))
  var kinds: [FolderKind] = []

  @Option(help: ArgumentHelp("The sshd executable. If it does not exist, an installed one is used.", valueName: "file"))
  var sshd = ".build/openssh-server/usr/sbin/sshd"

  @Option(help: "How many processes serve the directory.")
  var members = 3

  @OptionGroup
  var repetition: RunsOption

  @OptionGroup
  var common: NodeOptions

  func validate() throws {
    guard (1...7).contains(self.members) else { throw ValidationError("The number of processes must be 1 to 7.") }
  }

  func run() async throws {
    try await self.common.measureAndPrint(runCount: self.repetition.runs, default: 3) { setup in
      MountBench(
        setup: setup, phases: MountPhase.selected(by: self.only),
        folderKinds: FolderKind.selected(by: self.kinds),
        scale: self.common.quick ? MountBench.quick : MountBench.full,
        gitPause: self.common.quick ? .milliseconds(100) : .seconds(6), memberCount: self.members, sshdPath: self.sshd)
    }
  }
}
