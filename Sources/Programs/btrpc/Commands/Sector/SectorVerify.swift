// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import Inodes
internal import Trust

/// `btrpc sector verify`
struct SectorVerify: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "verify",
    abstract: "Fetch all stored data of files, and verify it on this machine.",
    discussion: """
      EXAMPLES:
        btrpc sector verify /home/ann/notes.txt
        btrpc sector verify 1:17

      The command checks all signatures and digests, and trusts only the domain's root certificate.
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(name: .shortAndLong, help: "Show no progress.")
  var quiet = false

  @Argument(help: ArgumentHelp("GENERATION:INODE, or a path.", valueName: "file"))
  var files: [FileArgument]

  private struct VerifiedFile: Encodable {
    struct Finding: Encodable {
      var part: String
      var problem: String
    }

    var file: String
    var id: String
    var version: UInt64
    var isGood: Bool
    var signatures: Int
    var signers: [String]
    var nodes: UInt64
    var sectors: UInt64
    var holes: UInt64
    var findings: [Finding]
  }

  func run(_ client: Client) async throws {
    var results: [VerifiedFile] = []
    try await self.forEach(self.files) { file in
      let id = try await file.resolve(client)
      let sectors = try await file.sectors(client, id)
      let report = try await self.verify(id, file.text, StoredFileVerifier(client, sectors))
      let result = VerifiedFile(
        file: file.text, id: id.description, version: report.record.version.rawValue, isGood: report.isGood,
        signatures: report.signatureCount, signers: Set(report.signers.values.map(\.description)).sorted(),
        nodes: report.nodeCount, sectors: report.sectorCount, holes: report.holeCount,
        findings: report.findings.map { VerifiedFile.Finding(part: $0.part, problem: $0.problem) })
      results.append(result)
      if !self.options.json { try Self.printResult(result) }
    }
    if self.options.json { try JSONOutput.print(results) }
    if results.contains(where: { !$0.isGood }) { throw ExitCode.failure }
  }

  private func verify(
    _ id: BlocktreeClient.FileID, _ name: String, _ verifier: StoredFileVerifier
  ) async throws -> VerificationReport {
    let progress = ProgressLine(name, total: nil, isQuiet: self.quiet)
    defer { progress.finish() }
    for attempt in 1... {
      do {
        return try await withErrorPath(name.contains("/") ? name : nil, label: name) {
          try await verifier.verify(id) { progress.add($0) }
        }
      } catch let failure as PathFailure where attempt < 5 {
        // The file was changed meanwhile, and the version no longer exists.
        guard (failure.error as? BlocktreeError)?.reason == .versionGone else { throw failure }
      }
    }
    throw CommandFailure("\(name): the file keeps changing; try again later")
  }

  private static func printResult(_ result: VerifiedFile) throws {
    let what =
      "\(result.signatures) signatures by \(result.signers.joined(separator: ", ")), \(result.nodes) tree nodes, "
      + "\(result.sectors) sectors, \(result.holes) holes"
    let verdict = result.isGood ? "good" : "BAD"
    try CommandOutput.printLine("\(result.file): \(verdict): version \(result.version) of \(result.id), \(what)")
    for finding in result.findings { try CommandOutput.printLine("  \(finding.part): \(finding.problem)") }
  }
}
